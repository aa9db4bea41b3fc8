"""Implements --hosts, which runs one command across all hosts of a cluster (docs/decisions/0094).

* `ssh`: the administrator's side of a connection to a host
* `session`: the host's side, which runs the functions that the administrator's side calls
* `tunnel`: forwards connections from one host to another host's loopback address
* `hosts`: connects to all hosts and runs preliminary checks
* `links`: detects whether a firewall blocks connections between hosts
* `deployment`: implements `deploy systemd --hosts`
* `diagnosis`: implements `doctor --hosts`
* `repairs`: implements `doctor --hosts --fix`
* `recovery/`: implements `recover --hosts`
* `statefulset/`: runs `doctor` and `recover` for --statefulset, treating each volume as a host
"""
