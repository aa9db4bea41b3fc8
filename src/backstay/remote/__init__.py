"""Implements --hosts, which runs one command across all hosts of a cluster (docs/decisions/0094).

ssh           the administrator's side of a connection to a host
session       the host's side, which runs the functions that the other side calls
tunnel        forwards connections from one host to another host's loopback address
hosts         connects to all hosts and runs preliminary checks
links         detects connections between hosts that a firewall blocks
deployment    `deploy systemd --hosts`
diagnosis     `doctor --hosts`; `repairs` implements its --fix option
recovery/     `recover --hosts`
statefulset/  the same commands with --statefulset, treating each volume as a host
"""
