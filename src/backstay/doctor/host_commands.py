"""Commands for an etcd that does not start because of its host, and not because of its data. Pure. Called by `rules_of_hosts`."""

from __future__ import annotations

import re
from pathlib import Path

from backstay.doctor import setting_commands, supervisor
from backstay.doctor.facts import Facts
from backstay.errors.suggest import Command, arguments
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind

_DIRECTORY = Path("DIRECTORY")
_SERVER = re.compile(r"(?://)?(?:\[([\da-f:]+)\]|(\w[\w.-]*)):?/", re.ASCII)
"""The host in the source of an NFS or SMB mount."""
_ALLOWS_CGROUP_V1 = ("apiVersion: kubelet.config.k8s.io/v1beta1", "kind: KubeletConfiguration", "failCgroupV1: false")

_KERNEL_OF_PROFILE = ("vm.panic_on_oom=0", "vm.overcommit_memory=1", "kernel.panic=10", "kernel.panic_on_oops=1")


def reach_server(facts: Facts) -> str:
    """Test the network to the server of a file system. Tools that show mounts would wait for it too."""
    mount = facts.silent_mounts[0]
    why = (
        f"start the server of {mount.place}, or repair the network to it; then run doctor again; restore nothing before"
    )
    if (server := _SERVER.match(mount.source)) is not None:
        return suggest("ping -c 3 {}", server[1] or server[2], note=why)
    return suggest("grep -F -e {} /proc/mounts", mount.source, note=why)


def use_local_disk(facts: Facts) -> str:
    """Show the file system of the data. Only the user knows a better disk."""
    why = (
        "etcd needs a local disk with ext4 or XFS: stop etcd, copy this directory there with `sudo cp -a`, and write the new path "
        "into --data-dir"
    )
    if any("locked" in line for line in _lines(facts)):
        why = f"if an etcd that has ended left its lock there, a restart of this host removes the lock; to avoid this, {why}"
    return suggest("findmnt -T {}", facts.data_dir or _DIRECTORY, note=why)


def move_log_inside(facts: Facts) -> str:
    """Let etcd create its log in a directory inside the present one."""
    installation = facts.installation
    assert installation is not None
    told, wal_dir = installation.flags.get("wal-dir", ""), installation.wal_dir
    if wal_dir is not None and (written := setting_commands.write_setting(facts, "wal-dir", f"{told.rstrip('/')}/wal")):
        give = suggest("sudo chown {} {} && ", facts.start.owner, wal_dir) if facts.start.user else Command("")
        make = Command("") if wal_dir.is_dir() else suggest("sudo mkdir -p {} && ", wal_dir)
        return suggest("{}{}{}{}", make, give, written, supervisor.and_start(facts))
    then = f"set --wal-dir to a new directory inside the mounted one{supervisor.then_start(facts)}"
    return suggest("sudo grep -n wal {}", arguments(setting_commands.sources_of(facts)), note=then)


def show_quota(facts: Facts) -> str:
    """Show the limit of the file system that refuses space."""
    disk = facts.data_disk
    kind, where = (disk.file_system, disk.mount_point) if disk is not None else ("", "/")
    then = f"raise the quota that is used up, or free space{supervisor.then_start(facts)}"
    if kind == "btrfs":
        free = suggest("sudo btrfs balance start -dusage=20 {}", where)
        why = f"btrfs needs unallocated space for its metadata; this makes some: {free}{supervisor.then_start(facts)}"
        return suggest("sudo btrfs filesystem usage {}", where, note=why)
    if kind == "zfs":
        return suggest("zfs get quota,refquota,used {}", where, note=then)
    if kind == "xfs":
        return suggest("sudo xfs_quota -x -c {} {}", "report -ugph", where, note=then)
    return suggest("sudo repquota -ug {}", where, note=then)


def allow_writing(facts: Facts) -> str:
    """Let the unit write to the data directory. For a container, show the settings that forbid it."""
    if not _is_plain_unit(facts):
        then = f"etcd must write to its data directory: correct the setting{supervisor.then_start(facts)}"
        sources = arguments(setting_commands.sources_of(facts))
        return suggest("sudo grep -nE {} {}", ":ro|[Rr]ead.?[Oo]nly", sources, note=then)
    data_dir = facts.data_dir or _DIRECTORY
    inside = f"/{data_dir.relative_to(facts.root)}" if data_dir.is_relative_to(facts.root) else str(data_dir)
    is_home = facts.start.forbids_writing.startswith("ProtectHome") and inside.startswith(("/home/", "/root/"))
    line = "ProtectHome=no" if is_home else f"ReadWritePaths={inside}"
    return _changed_unit(facts, [line], "90-writing.conf")


def allow_memory(facts: Facts) -> str:
    """Show the setting of the kernel that refuses to reserve addresses."""
    start = supervisor.then_start(facts)
    why = f"if this is 2: `sudo sysctl -w vm.overcommit_memory=0`; if not, remove LimitAS= from etcd's unit{start}"
    return suggest("sysctl vm.overcommit_memory", note=why)


def allow_threads(facts: Facts) -> str:
    """Raise the limit of threads in etcd's unit. For a container, show the limit of its runtime."""
    if _is_plain_unit(facts):
        return _changed_unit(facts, ["TasksMax=infinity", "LimitNPROC=infinity"], "90-threads.conf")
    why = "raise the container's limit of processes; if the log has `errno=1`, update docker and libseccomp instead"
    return suggest("systemctl show -p TasksMax docker containerd", note=f"{why}{supervisor.then_start(facts)}")


def choose_program(facts: Facts) -> str:
    """Show the program or image that does not run on this host."""
    installation, start = facts.installation, supervisor.then_start(facts)
    assert installation is not None
    processor = facts.start.machine or "this processor"
    if installation.program is not None:
        then = f"put etcd's official release for {processor} at this path: it needs no C library{start}"
        return suggest("sudo ls -l {}", installation.program, note=then)
    then = f"choose an image for {processor}; in a virtual machine, the CPU type `host` may help{start}"
    return suggest("sudo grep -n image {}", arguments(setting_commands.sources_of(facts)), note=then)


def start_dependency(facts: Facts) -> str:
    """Show the units that have failed."""
    start = suggest("sudo systemctl start {}", supervisor.unit_of(facts).removesuffix(".service"))
    return suggest("systemctl list-units --failed", note=f"repair and start the unit that etcd needs; then: {start}")


def offer_cgroups(facts: Facts) -> str:
    """Allow cgroup v1 in the settings of k3s or RKE2. If the memory cgroup is missing, only the kernel's command line helps."""
    server = supervisor.server_of(facts)
    if server is not None and any("host using cgroup v1" in line for line in _lines(facts)):
        folder = server.directory.parent / "agent/etc/kubelet.conf.d"
        lines, path = arguments(_ALLOWS_CGROUP_V1), folder / "99-cgroup-v1.conf"
        written = suggest("sudo mkdir -p {} && printf '%s\\n' {} | sudo tee {}", folder, lines, path)
        why = "later, let this host boot with cgroup v2, because Kubernetes will no longer support v1"
        return suggest("{} && sudo systemctl restart {}", written, server.unit, note=why)
    why = (
        "add `cgroup_memory=1 cgroup_enable=memory` to this line, then reboot; a Raspberry Pi has the line in "
        "/boot/firmware/cmdline.txt"
    )
    return suggest("cat /proc/cmdline", note=why)


def prepare_for_profile(facts: Facts, message: str) -> str:
    """Set what RKE2 needs from the host for `profile: cis`: a user for etcd, and values of the kernel."""
    server = supervisor.server_of(facts)
    start = suggest("sudo systemctl restart {}", server.unit if server is not None else "rke2-server")
    if "unknown user etcd" in message:
        return suggest("sudo useradd --system --no-create-home --shell /usr/sbin/nologin etcd && {}", start)
    path = "/etc/sysctl.d/60-rke2-cis.conf"
    written = suggest("printf '%s\\n' {} | sudo tee {}", arguments(_KERNEL_OF_PROFILE), path)
    return suggest("{} && sudo sysctl --system && {}", written, start)


def show_failed_command(facts: Facts) -> str:
    """Show the command of etcd's unit that fails, with its message."""
    why = f"this shows the command and its message: repair what it needs, or correct the unit{supervisor.then_start(facts)}"
    return suggest("sudo systemctl status --no-pager --full {}", supervisor.unit_of(facts), note=why)


def heed_notice(facts: Facts) -> str:
    """Let systemd accept etcd's message. Docker does not pass the message on, so a unit with docker must not wait for it."""
    installation = facts.installation
    is_container = installation is not None and bool(installation.image)
    if is_container:
        return _changed_unit(facts, ["Type=simple"], "90-type.conf")
    return _changed_unit(facts, ["NotifyAccess=all"], "90-notice.conf")  # 90-type.conf may have Type=notify


def unmask(facts: Facts) -> str:
    """Allow etcd's unit again, and start it."""
    return suggest("sudo systemctl unmask {} && sudo systemctl start {}", facts.masked_unit, facts.masked_unit)


def _is_plain_unit(facts: Facts) -> bool:
    """Whether a systemd unit runs etcd without a container."""
    installation = facts.installation
    return installation is not None and installation.kind is InstallationKind.SYSTEMD and not installation.image


def _changed_unit(facts: Facts, lines: list[str], name: str) -> Command:
    return suggest("{}{}", setting_commands.drop_in(facts, lines, name), supervisor.and_start(facts))


def _lines(facts: Facts) -> tuple[str, ...]:
    return (*facts.server_log, *facts.start.lines)
