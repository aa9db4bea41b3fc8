"""An etcd with valid data that does not start because of its host. The messages come from public reports."""

from __future__ import annotations

import json
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.doctor import host_search, log_tail, mounts, start
from backstay.doctor.disk_commands import repair_disk
from backstay.doctor.facts import Facts
from backstay.doctor.kubelet_log import command_for, missing_image, reason_in
from backstay.doctor.start_facts import ClosedPath, LastWords, StartFacts
from backstay.host import LocalHost
from backstay.host.discovery import InstallationKind
from tests.support.doctor_k3s import server
from tests.support.doctor_units import UNIT, host, said
from tests.unit.doctor.healthy import DISK, FACTS, INSTALLATION, facts

PLAIN = "[Service]\nExecStart=/usr/bin/etcd --data-dir=/data\n"


def ended(root: Path, line: str, unit: str = PLAIN, file_system: str = "ext4", **changes: object) -> Facts:
    """A host with this unit, whose etcd wrote this line before it ended."""
    words = LastWords("journalctl -u etcd", (line,))
    found = StartFacts(last_words=words, **changes)  # type: ignore[arg-type]
    return replace(host(root, unit=unit), start=found, data_disk=replace(DISK, file_system=file_system))


@pytest.mark.parametrize(
    ("line", "file_system", "command"),
    [
        ("etcdserver: open wal error: fileutil: file already locked", "nfs4", "findmnt -T "),
        ('"msg":"failed to open database","path":"/d/member/snap/db","error":"errno 524"', "ext4", "findmnt -T "),
        ("mvcc/backend: cannot open database at /d/db (invalid argument)", "vboxsf", "findmnt -T "),
        ("etcdserver: create wal error: sync /etcd-data/member: invalid argument", "cifs", "findmnt -T "),
        ("panic: cannot open database at /d/db (cannot allocate memory)", "ext4", "sysctl vm.overcommit_memory"),
        ("write /d/member/wal/0.tmp: no space left on device", "btrfs", "sudo btrfs filesystem usage /"),
        ("write /d/member/wal/0.tmp: disk quota exceeded", "zfs", "zfs get quota,refquota,used /"),
        ("Dependency failed for etcd.service - etcd.", "ext4", "systemctl list-units --failed"),
        (
            "Got notification message from PID 20, but reception only permitted for main PID 19",
            "ext4",
            "sudo mkdir -p /etc/systemd/system/etcd.service.d && printf '%s\\n' '[Service]' NotifyAccess=all | sudo tee "
            "/etc/systemd/system/etcd.service.d/90-notice.conf",
        ),
        (
            "Failed to start: fork/exec /var/lib/k0s/bin/etcd: permission denied",
            "ext4",
            "findmnt -no OPTIONS -T /var/lib/k0s/bin/etcd",
        ),
    ],
)
def test_a_problem_of_the_host_is_not_called_damage(line: str, file_system: str, command: str, tmp_path: Path) -> None:
    """etcd reports a failed lock or memory map with the same words as damage."""
    found = said(ended(tmp_path, line, file_system=file_system))
    assert found.next_command.startswith(command)
    assert "backstay recover" not in found.next_command


def test_a_unit_that_does_not_start_at_boot_is_named(tmp_path: Path) -> None:
    of = host(tmp_path, unit=PLAIN)
    assert said(replace(of, start=StartFacts())).next_command.endswith("sudo systemctl enable etcd.service")


def test_a_dependency_that_failed_before_the_last_start_is_no_reason(tmp_path: Path) -> None:
    lines = ("Dependency failed for etcd.", '"msg":"starting an etcd server"', '{"level":"fatal","msg":"a new reason"}')
    of = replace(host(tmp_path, unit=PLAIN), start=StartFacts(last_words=LastWords("log", lines)))
    assert "a new reason" in said(of).sentence


def test_a_unit_that_protects_the_disk_may_write_to_the_data(tmp_path: Path) -> None:
    unit = f"{PLAIN}ProtectSystem=strict\n"
    of = ended(tmp_path, "mkdir /data: read-only file system", unit, forbids_writing="ProtectSystem=strict")
    found = said(replace(of, data_dir=tmp_path / "data"))
    assert (
        "[Service]' ReadWritePaths=/data | sudo tee /etc/systemd/system/etcd.service.d/90-writing.conf"
        in found.next_command
    )
    home = replace(of, data_dir=tmp_path / "data", start=replace(of.start, forbids_writing="ProtectHome=yes"))
    assert said(home).next_command == found.next_command, "the data is not in a home directory"
    assert said(replace(home, data_disk=replace(DISK, is_read_only=True))).cause == "disk-read-only"


def test_root_has_restored_the_working_directory(tmp_path: Path) -> None:
    line = "etcd.service: Failed at step CHDIR spawning /usr/bin/etcd: Permission denied"
    closed = (ClosedPath(Path("/data"), "root", Path("/data")),)
    of = ended(tmp_path, line, f"{PLAIN}User=etcd\n", user="etcd", owner="etcd:", closed=closed)
    assert said(of).next_command.startswith("sudo chown -R etcd: /data && ")


def test_etcd_does_not_start_empty_while_a_disk_or_a_backup_has_its_data(tmp_path: Path) -> None:
    of = ended(tmp_path, "", f"{PLAIN}User=etcd\n", program_problem="User=etcd does not exist on this host")
    assert "sudo backstay recover --from /backup/" in said(replace(of, backups=FACTS.backups)).next_command
    assert said(replace(of, start=replace(of.start, unmounted=Path("/data")))).cause == "wrong-directory"


def test_messages_of_kubernetes_in_the_log_of_k3s_are_not_of_etcd(tmp_path: Path) -> None:
    line = (
        "E1224 18:30:07.123456    9 kubelet.go:1] unlinkat /var/lib/kubelet/pods/1/volumes/2: device or resource busy"
    )
    k3s = replace(INSTALLATION, kind=InstallationKind.K3S, manifest=None, unit="k3s.service")
    assert log_tail.read(Mock(path=LocalHost(tmp_path).path, journal=lambda unit: (line,)), k3s) is None


@pytest.mark.parametrize(
    ("problem", "line", "command"),
    [
        ("it is not executable", "", "sudo chmod 755 {}/usr/bin/etcd"),
        (
            "its file system is mounted with noexec",
            "",
            "sudo mount -o remount,exec $(findmnt -no TARGET -T {}/usr/bin/etcd)",
        ),
        ("User=etcd does not exist on this host", "", "sudo useradd --system --shell /usr/sbin/nologin etcd"),
        (
            "",
            "etcd.service: Failed at step EXEC spawning /usr/bin/etcd: Permission denied",
            "sudo restorecon -v {}/usr/bin/etcd",
        ),
        (
            "",
            "Failed to set up mount namespacing: /run/systemd/unit-root/data: No such file or directory",
            "sudo mkdir -p /data",
        ),
    ],
)
def test_a_program_that_systemd_cannot_run_is_repaired(problem: str, line: str, command: str, tmp_path: Path) -> None:
    of = ended(tmp_path, line, f"{PLAIN}User=etcd\n" if "User" in problem else PLAIN, program_problem=problem)
    assert said(of).next_command.startswith(command.format(tmp_path))


def test_a_container_whose_port_is_taken_keeps_its_data(tmp_path: Path) -> None:
    """`docker rm` would delete the data in the container: https://github.com/rancher/rancher/issues/32026."""
    error = "driver failed programming external connectivity: Bind for 0.0.0.0:2380 failed: port is already allocated"
    settings = {
        "Name": "/etcd",
        "Path": "etcd",
        "Args": ["--data-dir=/data"],
        "Config": {"Image": "quay.io/coreos/etcd:v3.5.9"},
        "State": {"Error": error},
    }
    found = said(host(tmp_path, container=json.dumps(settings)))
    assert found.next_command.startswith("sudo ss -ltnp 'sport = :2380'")
    assert "docker rm" not in found.next_command


@pytest.mark.parametrize(
    ("line", "before", "after"),
    [
        (
            'misconfiguration: kubelet cgroup driver: \\"cgroupfs\\" is different from docker cgroup driver: \\"systemd\\"',
            "cgroupDriver: cgroupfs\nkind: KubeletConfiguration\n",
            "kind: KubeletConfiguration\ncgroupDriver: systemd\n",
        ),
        (
            "kubelet is configured to not run on a host using cgroup v1. cgroup v1 support is unsupported",
            "kind: KubeletConfiguration\n",
            "kind: KubeletConfiguration\nfailCgroupV1: false\n",
        ),
        (
            'err="failed to parse kubelet flag: unknown flag: --container-runtime"',
            'KUBELET_KUBEADM_ARGS="--container-runtime=remote --container-runtime-endpoint=unix:///run/c.sock"\n',
            'KUBELET_KUBEADM_ARGS=" --container-runtime-endpoint=unix:///run/c.sock"\n',
        ),
        (
            "validate CRI v1 runtime API: rpc error: code = Unimplemented desc = unknown service runtime.v1.RuntimeService",
            'disabled_plugins = ["cri"]\n',
            '#disabled_plugins = ["cri"]\n',
        ),
    ],
)
def test_the_settings_of_a_kubelet_are_corrected(line: str, before: str, after: str, tmp_path: Path) -> None:
    found = reason_in([line])
    assert found is not None
    command, place = command_for(*found).partition(" && ")[0].removeprefix("sudo "), tmp_path / "settings"
    place.write_text(before)
    subprocess.run(["sh", "-c", f"{command.rpartition(' ')[0]} {place}"], check=True)
    assert place.read_text() == after


@pytest.mark.parametrize(
    ("line", "command"),
    [
        (
            "unable to load bootstrap kubeconfig: stat /etc/kubernetes/bootstrap-kubelet.conf: no such file",
            "sudo mv /etc/kube",
        ),
        (
            "failed to run Kubelet: inotify_init: too many open files",
            "printf '%s\\n' fs.inotify.max_user_instances=8192",
        ),
        (
            "invalid kernel flag: vm/overcommit_memory, expected value: 1, actual value: 0",
            "printf '%s\\n' vm.overcommit",
        ),
        (
            "dial unix /var/run/crio/crio.sock: connect: no such file or directory",
            "sudo systemctl restart crio kubelet",
        ),
        (
            'The name \\"k8s_POD_etcd-a_kube-system_ae0f_0\\" is already in use by sandbox 30ed179087f03d03fef1. You',
            "sudo crictl rmp -f 30ed179087f03d03fef1 ",
        ),
        ("eviction manager: pod etcd-a_kube-system(939d) is evicted successfully", "df -h "),
        ("Following Cgroup subsystem not mounted: [memory]", "cat /proc/cmdline"),
    ],
)
def test_the_log_of_the_kubelet_leads_to_a_command(line: str, command: str) -> None:
    found = reason_in([line])
    assert found is not None
    assert command_for(*found).startswith(command)


def test_the_image_that_is_missing_may_be_that_of_every_pod() -> None:
    line = 'failed to get sandbox image \\"registry.k8s.io/pause:3.6\\": failed to pull image" pod="kube-system/etcd-a"'
    assert missing_image([line]) == ("registry.k8s.io/pause:3.6", line)


def test_a_disk_that_a_unit_should_mount_is_missed(tmp_path: Path) -> None:
    unit = tmp_path / "etc/systemd/system/var-lib-etcd.mount"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Mount]\nWhat=/dev/sdb\nWhere=/var/lib/etcd\n")
    place = tmp_path / "var/lib/etcd"
    assert mounts.unmounted(LocalHost(tmp_path), place) == place
    assert mounts.has_unit(tmp_path, place)
    assert mounts.unmounted(LocalHost(tmp_path), tmp_path / "srv") is None
    unit.write_text(f"{unit.read_text()}[Install]\nWantedBy=local-fs.target\n")
    assert mounts.unmounted(LocalHost(tmp_path), place) is None, "somebody has disabled the unit"
    (unit.parent / "local-fs.target.wants").mkdir()
    (unit.parent / "local-fs.target.wants" / unit.name).symlink_to(unit)
    assert mounts.unmounted(LocalHost(tmp_path), place) == place


def test_a_masked_unit_is_found_if_it_still_exists(tmp_path: Path) -> None:
    mask = tmp_path / UNIT
    mask.parent.mkdir(parents=True)
    mask.symlink_to("/dev/null")
    assert host_search.masked_unit(LocalHost(tmp_path)) == ""
    (tmp_path / "usr/lib/systemd/system").mkdir(parents=True)
    (tmp_path / "usr/lib/systemd/system/etcd.service").write_text(PLAIN)
    assert host_search.masked_unit(LocalHost(tmp_path)) == "etcd.service"


@pytest.mark.parametrize(("file_system", "program"), [("ext4", "fsck"), ("xfs", "xfs_repair")])
def test_a_file_system_is_repaired_with_its_own_program(file_system: str, program: str) -> None:
    disk = replace(DISK, file_system=file_system, mount_point="/data")
    assert f"sudo umount /data && sudo {program} $d && sudo mount $d /data" in repair_disk(facts(data_disk=disk))


def test_a_download_that_failed_is_no_program(tmp_path: Path) -> None:
    program = tmp_path / "etcd"
    program.write_text("<html>404</html>")
    program.chmod(0o755)
    assert start.why_not_run(program) == "it is an archive or a web page, and not a program"
    program.chmod(0o644)
    assert start.why_not_run(program) == "it is not executable"


@pytest.mark.parametrize(
    ("message", "command"),
    [
        (
            "kubelet is configured to not run on a host using cgroup v1",
            "sudo mkdir -p /var/lib/rancher/k3s/agent/etc/kubelet.conf.d",
        ),
        ('failed to find memory cgroup, you may need to add \\"cgroup_memory=1\\"', "cat /proc/cmdline"),
        ("invalid kernel parameter value kernel.panic=0 - expected 10", "printf '%s\\n' vm.panic_on_oom=0 "),
    ],
)
def test_a_server_gets_from_its_host_what_it_needs(message: str, command: str) -> None:
    assert said(server(f'2026-11-20T18:29:00+00:00 level=fatal msg="{message}"')).next_command.startswith(command)
