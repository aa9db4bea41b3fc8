"""--hosts: one command for all hosts of a cluster (docs/decisions/0094).

ssh         the administrator's side of a connection to a host
session     the host's side: it runs the functions that the other side calls
tunnel      lets a host reach the loopback address of another one, through their sessions
hosts       connects to all hosts, and checks them first
links       finds the connections between the hosts that a firewall blocks
deployment  `deploy systemd --hosts`
diagnosis   `doctor --hosts`; `repairs` is its --fix
recovery/   `recover --hosts`
statefulset/  the same commands with --statefulset, for which each volume is a host
"""
