"""An etcd with valid data that does not start because of its host. The messages come from public reports."""

import json
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.doctor.diagnosis import Diagnosis
from backstay.doctor.facts import ClosedPath, Facts
from backstay.doctor.probes import machine
from backstay.host import LocalHost, Process
from backstay.host.boot_mounts import absent_disk
from backstay.host.discovery import InstallationKind
from backstay.host.images import ImageState, NeededImage
from backstay.host.member.find import read_log
from tests.support.incidents.doctor_k3s import server
from tests.support.incidents.doctor_triggers import down
from tests.support.incidents.doctor_units import UNIT, drop_ins, host, repaired, said
from tests.unit.doctor.healthy import DISK, FACTS, INSTALLATION, NOW, log_of

PLAIN = "[Service]\nExecStart=/usr/bin/etcd --data-dir=/data\n"


def ended(root: Path, line: str, unit: str = PLAIN, file_system: str = "ext4", **changes: object) -> Facts:
    """A host with this unit, whose etcd wrote this line before it ended."""
    found = replace(
        host(root, unit=unit),
        log=log_of("journalctl -u etcd", [line]),
        data_disk=replace(DISK, file_system=file_system),
    )
    return replace(found, **changes)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("line", "file_system", "code"),
    [
        ("etcdserver: open wal error: fileutil: file already locked", "nfs4", "file-system-unsuitable"),
        (
            '"msg":"failed to open database","path":"/d/member/snap/db","error":"errno 524"',
            "ext4",
            "file-system-unsuitable",
        ),
        ("mvcc/backend: cannot open database at /d/db (invalid argument)", "vboxsf", "file-system-unsuitable"),
        ("etcdserver: create wal error: sync /etcd-data/member: invalid argument", "cifs", "file-system-unsuitable"),
        ("panic: cannot open database at /d/db (cannot allocate memory)", "ext4", "memory-refused"),
        ("write /d/member/wal/0.tmp: no space left on device", "btrfs", "space-refused"),
        ("write /d/member/wal/0.tmp: disk quota exceeded", "zfs", "space-refused"),
        ("Dependency failed for etcd.service - etcd.", "ext4", "dependency-failed"),
        (
            "Got notification message from PID 20, but reception only permitted for main PID 19",
            "ext4",
            "notice-ignored",
        ),
        (
            "Failed to start: fork/exec /var/lib/k0s/bin/etcd: permission denied",
            "ext4",
            "program-unusable",
        ),
    ],
)
def test_a_problem_of_the_host_is_not_called_damage(line: str, file_system: str, code: str, tmp_path: Path) -> None:
    """etcd reports a failed lock or memory map with the same words as damage."""
    found = said(ended(tmp_path, line, file_system=file_system))
    assert found.proof.code == code
    assert "backstay recover" not in found.next_command


def test_a_file_system_error_does_not_explain_a_later_failure_to_join(tmp_path: Path) -> None:
    """etcd only contacts its peers after it has opened its files, so the older error no longer applies."""
    old = "mvcc/backend: cannot open database at /d/db (invalid argument)"
    new = "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"
    alone = said(ended(tmp_path / "alone", new)).proof.code
    both = said(ended(tmp_path / "both", new, log=log_of("journalctl -u etcd", [old, new]))).proof.code
    assert both == alone


@pytest.mark.parametrize("file_system", ["ext4", "nfs4"])
def test_the_warning_of_a_purge_is_not_taken_for_a_lock_of_another_process(file_system: str, tmp_path: Path) -> None:
    def code(message: str) -> str:
        line = {"msg": message, "path": "/data/member/wal/0-0.wal", "error": "fileutil: file already locked"}
        return said(ended(tmp_path, json.dumps(line), file_system=file_system)).proof.code

    assert code("failed to lock file") == "etcd-not-running"
    assert code("failed to open WAL") in ("database-locked", "file-system-unsuitable")


def test_a_refused_memory_map_leads_to_the_limit_of_the_unit(tmp_path: Path) -> None:
    """Linux does not count a shared read-only map for overcommit, so that setting cannot be the reason."""
    found = said(ended(tmp_path, "panic: cannot open database at /d/db (cannot allocate memory)"))
    assert found.next_command == "systemctl show -p LimitAS etcd.service"
    assert "overcommit" not in found.proof.remedy


def test_a_unit_that_does_not_start_at_boot_is_named(tmp_path: Path) -> None:
    of = host(tmp_path, unit=PLAIN)
    assert said(replace(of, log=None)).next_command.endswith("sudo systemctl enable etcd.service")


def test_a_dependency_that_failed_before_the_last_start_is_no_reason(tmp_path: Path) -> None:
    lines = ("Dependency failed for etcd.", '"msg":"starting an etcd server"', '{"level":"fatal","msg":"a new reason"}')
    of = replace(host(tmp_path, unit=PLAIN), log=log_of("log", lines))
    assert "a new reason" in said(of).sentence


def test_a_unit_that_protects_the_disk_may_write_to_the_data(tmp_path: Path) -> None:
    unit = f"{PLAIN}ProtectSystem=strict\n"
    of = ended(tmp_path, "mkdir /data: read-only file system", unit, forbids_writing="ProtectSystem=strict")
    home = replace(of, data_dir=tmp_path / "data", forbids_writing="ProtectHome=yes")
    assert said(home).repair == repaired(replace(of, data_dir=tmp_path / "data")).repair, (
        "the data is not in a home directory"
    )
    assert drop_ins(tmp_path) == "[Service]\nReadWritePaths=/data\n"
    assert said(replace(home, data_disk=replace(DISK, is_read_only=True))).cause == "disk-read-only"


def test_root_has_restored_the_working_directory(tmp_path: Path) -> None:
    line = "etcd.service: Failed at step CHDIR spawning /usr/bin/etcd: Permission denied"
    of = ended(tmp_path, line, f"{PLAIN}User=998\n", closed=(ClosedPath(Path("/data"), 0, 0, 0o700),))
    assert str(said(of).repair.steps[0]) == "change the owner of /data to 998:998"


def test_etcd_does_not_start_empty_while_a_disk_or_a_backup_has_its_data(tmp_path: Path) -> None:
    of = ended(tmp_path, "", f"{PLAIN}User=etcd\n", program_problem="User=etcd does not exist on this host")
    assert said(replace(of, backups=FACTS.backups)).next_command.startswith("sudo cat ")
    assert said(replace(of, unmounted=Path("/data"))).cause == "wrong-directory"


def test_messages_of_kubernetes_in_the_log_of_k3s_are_not_of_etcd(tmp_path: Path) -> None:
    line = (
        "E1224 18:30:07.123456    9 kubelet.go:1] unlinkat /var/lib/kubelet/pods/1/volumes/2: device or resource busy"
    )
    k3s = replace(INSTALLATION, kind=InstallationKind.K3S, manifest=None, unit="k3s.service")
    assert read_log(Mock(path=LocalHost(tmp_path).path, journal=lambda unit, lines: (line,)), k3s) is None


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
    assert "port is already allocated" in found.sentence
    assert [type(step).__name__ for step in found.repair.steps] == ["CopyFromContainer"]


def test_a_disk_that_a_unit_should_mount_is_missed(tmp_path: Path) -> None:
    unit = tmp_path / "etc/systemd/system/var-lib-etcd.mount"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Mount]\nWhat=/dev/sdb\nWhere=/var/lib/etcd\n")
    place = tmp_path / "var/lib/etcd"
    assert absent_disk(LocalHost(tmp_path), place) == place
    assert absent_disk(LocalHost(tmp_path), tmp_path / "srv") is None
    unit.write_text(f"{unit.read_text()}[Install]\nWantedBy=local-fs.target\n")
    assert absent_disk(LocalHost(tmp_path), place) is None, "somebody has disabled the unit"
    (unit.parent / "local-fs.target.wants").mkdir()
    (unit.parent / "local-fs.target.wants" / unit.name).symlink_to(unit)
    assert absent_disk(LocalHost(tmp_path), place) == place


def test_a_masked_unit_is_found_if_it_still_exists(tmp_path: Path) -> None:
    mask = tmp_path / UNIT
    mask.parent.mkdir(parents=True)
    mask.symlink_to("/dev/null")
    assert machine.masked_unit(LocalHost(tmp_path)) is None
    (tmp_path / "usr/lib/systemd/system").mkdir(parents=True)
    (tmp_path / "usr/lib/systemd/system/etcd.service").write_text(PLAIN)
    assert machine.masked_unit(LocalHost(tmp_path)) == mask


def test_a_download_that_failed_is_no_program(tmp_path: Path) -> None:
    program = tmp_path / "etcd"
    program.write_text("<html>404</html>")
    program.chmod(0o755)
    assert machine.why_not_run(program) == "it is an archive or a web page, not an executable"
    program.chmod(0o644)
    assert machine.why_not_run(program) == "it is not executable"


@pytest.mark.parametrize(
    ("problem", "line"),
    [
        ("its file system is mounted with noexec", ""),
        ("User=etcd does not exist on this host", ""),
        ("", "etcd.service: Failed at step EXEC spawning /usr/bin/etcd: Permission denied"),
        ("", "Failed to set up mount namespacing: /run/systemd/unit-root/data: No such file or directory"),
    ],
)
def test_a_program_that_systemd_cannot_run_is_left_to_a_person(problem: str, line: str, tmp_path: Path) -> None:
    found = said(ended(tmp_path, line, program_problem=problem))
    assert (found.proof.code, found.proof.evidence, bool(found.decision)) == ("program-unusable", problem or line, True)


def test_a_program_is_made_executable(tmp_path: Path) -> None:
    program = tmp_path / "usr/bin/etcd"
    program.parent.mkdir(parents=True)
    program.touch(0o644)
    repaired(ended(tmp_path, "", program_problem=machine.why_not_run(program)))
    assert machine.why_not_run(program) == ""


def of_kubelet(*lines: str, **changes: object) -> Diagnosis:
    """The diagnosis of a pod that does not run, beside a kubelet that has written these lines."""
    kubelet = Process(300, "kubelet", ("/usr/bin/kubelet",), 0)
    return said(replace(down(kubelet_log=log_of("kubelet", lines), **changes), processes=(kubelet,)))


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        (
            'kubelet cgroup driver: \\"cgroupfs\\" is different from docker cgroup driver: \\"systemd\\"',
            "cgroupDriver:",
        ),
        (
            "kubelet is configured to not run on a host using cgroup v1. cgroup v1 support is unsupported",
            "failCgroupV1",
        ),
        ('err="failed to parse kubelet flag: unknown flag: --container-runtime"', "kubeadm-flags.env"),
        ("rpc error: code = Unimplemented desc = unknown service runtime.v1.RuntimeService", "disabled_plugins"),
        (
            "unable to load bootstrap kubeconfig: stat /etc/kubernetes/bootstrap-kubelet.conf: no such file",
            "kubelet.conf",
        ),
        ("failed to run Kubelet: inotify_init: too many open files", "fs.inotify.max_user_instances"),
        ("invalid kernel flag: vm/overcommit_memory, expected value: 1, actual value: 0", "sysctl"),
        ("dial unix /var/run/crio/crio.sock: connect: no such file or directory", "sudo systemctl restart crio"),
        (
            'The name \\"k8s_POD_etcd-a_kube-system_ae0f_0\\" is already in use by sandbox 30ed179087f03d03fef1.',
            "old etcd pod",
        ),
        (
            "I1120 18:29:00.000000 eviction manager: pod etcd-a_kube-system(939d) is evicted successfully",
            "free up disk space",
        ),
        ("Following Cgroup subsystem not mounted: [memory]", "cat /proc/cmdline"),
    ],
)
def test_the_log_of_the_kubelet_leads_to_advice(line: str, advice: str) -> None:
    found = of_kubelet(line)
    assert (found.cause, advice in f"{found.decision} {found.next_command}") == ("kubelet-fails", True)


def test_an_old_or_harmless_line_of_the_kubelet_is_no_cause() -> None:
    """cAdvisor tries every runtime at each start of the kubelet."""
    refused = "dial unix /var/run/crio/crio.sock: connect: no such file or directory"
    old, recent = ((NOW - timedelta(minutes=age)).isoformat() for age in (60, 1))
    assert of_kubelet(f"{recent} E1120 18:29:00.000000 7 {refused}").cause == "kubelet-fails"
    assert of_kubelet(f"{recent} I1120 18:29:00.000000 7 {refused}").cause == "etcd-not-running"
    assert of_kubelet(f"{old} E1120 17:30:00.000000 7 {refused}").cause == "etcd-not-running"
    answers = ImageState("unix:///run/containerd/containerd.sock", (), answers=True)
    assert of_kubelet(f"{recent} E1120 18:29:00.000000 7 {refused}", images=answers).cause == "etcd-not-running"


def test_the_image_that_is_missing_may_be_that_of_every_pod() -> None:
    line = 'failed to get sandbox image \\"registry.k8s.io/pause:3.6\\": failed to pull image" pod="kube-system/etcd-a"'
    assert (of_kubelet(line).cause, "pause:3.6" in of_kubelet(line).sentence) == ("image-missing", True)


@pytest.mark.parametrize(
    "of", [FACTS, down(open_recovery="--resume")], ids=["while etcd serves", "while a recovery waits"]
)
def test_a_missing_pause_image_is_the_cause(of: Facts) -> None:
    pause = NeededImage("registry.k8s.io/pause:3.10", ("every pod",), is_present=False)
    found = said(replace(of, images=ImageState("unix:///run/crio/crio.sock", (pause,), True, runtime="cri-o")))
    assert (found.cause, "pull registry.k8s.io/pause:3.10" in found.next_command) == ("image-missing", True)


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("kubelet is configured to not run on a host using cgroup v1", "cgroups-unsuitable"),
        ('failed to find memory cgroup, you may need to add \\"cgroup_memory=1\\"', "cgroups-unsuitable"),
        ("invalid kernel parameter value kernel.panic=0 - expected 10", "server-refuses"),
    ],
)
def test_a_server_names_what_it_needs_from_its_host(message: str, code: str) -> None:
    assert said(server(f'2026-11-20T18:29:00+00:00 level=fatal msg="{message}"')).proof.code == code
