"""Inspects and controls the machine that etcd runs on: its installation, processes, systemd units, containers and
static pods.

    interface                 the host interface; `local` implements it for this machine
    discovery/                finds a host's etcd installation from its files
    procfs                    processes and sockets; `systemd`, `journald`, `containers` and `accounts` cover the rest
    logs                      parses the tail of a log file
    ownership                 changes the owner of restored data to the user that etcd runs as
    silent_mounts             finds unresponsive network file systems; `boot_mounts` finds unmounted file systems
    cri                       queries the kubelet's container runtime; `images` finds missing static pod images
    image_stores              finds an image in a runtime's files; `image_layers` finds a binary in the image
    executables               decides which binaries may be run without the user specifying them
    control_plane             the control-plane components and their supervisors
    member/                   inspects, stops and starts those components; `commands` runs tools such as systemctl
    bootstrap_guard_manifest  stops etcd from creating a cluster on an empty disk; `bootstrap_guard_unit` does so for units

Most code that reads or modifies a host goes through the interface, so tests can run it against a temporary directory
with real processes.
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
