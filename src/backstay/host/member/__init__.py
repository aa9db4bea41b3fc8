"""One interface for a member of etcd on this host. `doctor`, its repairs and `recover` inspect and control etcd through it.

interface      `HostMember`: inspect, stop, start, read the log, exchange the data
find           returns the member for an installation, or for the components of a plan
static_pod     a member that the kubelet runs; `kubelet` says whether it can start pods
unit           a member that systemd runs
k0s            a member that a controller of k0s runs
container      a member that docker runs
pod            a member of a StatefulSet
hold_file      keeps the etcd of a container or a pod from starting
manual         a member that a person stops and starts
unmanaged      a member that backstay can only inspect
processes      decides whether a process has a member's data directory
data_dir_swap  exchanges two directories, so that any interruption can be finished or undone
"""
