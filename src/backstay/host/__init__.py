"""The machine that etcd runs on: its installation, processes, units, containers and static pods.

    interface                 the interface of a host; `local` implements it for this machine
    discovery/                finds the etcd of a host, from its files
    procfs                    processes and sockets; `systemd`, `journald`, `containers` and `accounts` read the other parts
    logs                      parses the end of a log
    ownership                 gives restored data to the user that etcd runs as
    silent_mounts             file systems whose server does not answer; `boot_mounts` finds those that are not mounted
    cri                       asks the kubelet's container runtime; `images` says which images the static pods lack
    image_stores              finds an image in a runtime's files; `image_layers` finds a program in it
    executables               which programs may be run although nobody has named them
    control_plane             the programs of a control plane, and the supervisor of each
    member/                   inspects, stops and starts etcd and these programs; `commands` runs systemctl and the like
    bootstrap_guard_manifest  keeps etcd from creating a cluster on an empty disk; `bootstrap_guard_unit` does the same for a unit

All code that reads or changes a host uses the interface, so tests can run this code on a temporary directory with real processes.
"""

lazy from backstay.host.interface import (
    ClockState,
    Connection,
    Container,
    DiskSpace,
    Host,
    Listener,
    LockHolder,
    Process,
    UnitControl,
    UnitState,
)
lazy from backstay.host.local import LocalHost

__all__ = [
    "ClockState",
    "Connection",
    "Container",
    "DiskSpace",
    "Host",
    "Listener",
    "LocalHost",
    "LockHolder",
    "Process",
    "UnitControl",
    "UnitState",
]
