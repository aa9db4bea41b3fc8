"""Faults that showed when public reports were rebuilt with a real systemd."""

import os
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from backstay.cluster.certificates.inspect import CertificatePaths, read
from backstay.doctor.facts import Facts
from backstay.doctor.probes import disks, machine
from backstay.host import LocalHost, UnitState
from backstay.host.discovery import InstallationKind, discover
from backstay.host.logs import parse_log
from backstay.runtime.clock import SystemClock
from tests.support.incidents.doctor_triggers import own_files
from tests.support.incidents.doctor_units import host, repaired, said
from tests.unit.doctor.healthy import ETCD, FACTS, LIVE, SERVER_CERTIFICATE, log_of, member, peer

UNIT = "[Service]\nType=notify\nExecStart=/usr/bin/etcd --name=a --data-dir=/var/lib/etcd"
SERVED = '{"level":"info","msg":"ready to serve client requests"}'
BEGUN = '{"level":"info","msg":"starting an etcd server"}'
FAILED = "etcd.service: Control process exited, code=exited, status=1/FAILURE"
SILENT = (peer("b", "http://10.0.0.2:2379"), peer("c", "http://10.0.0.3:2379"))


def write(root: Path, name: str, text: str = "") -> Path:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    return root / name


def logged(root: Path, *lines: str, flags: str = "") -> Facts:
    words = parse_log("journalctl -u etcd", lines)
    return replace(host(root, unit=f"{UNIT} {flags}\n"), log=words, connections=())


def test_kubeadms_certificates_do_not_hide_the_unit_that_runs_etcd(tmp_path: Path) -> None:
    write(tmp_path, "etc/kubernetes/pki/etcd/ca.crt")
    assert [each.kind for each in discover(tmp_path).found] == [InstallationKind.KUBEADM_FILES]
    host(tmp_path, unit=UNIT)
    assert [each.kind for each in discover(tmp_path).found] == [InstallationKind.SYSTEMD]


def test_a_settings_file_does_not_hide_the_mistake_in_the_unit(tmp_path: Path) -> None:
    write(tmp_path, "etc/default/etcd", "ETCD_NAME=a\n")
    assert "conf.yml" in said(host(tmp_path, unit=f"{UNIT} --config-file=/etc/conf.yml")).sentence


def test_an_api_server_in_a_unit_gets_the_authority_of_etcd(tmp_path: Path) -> None:
    right = trustme.CA()
    shown = write(tmp_path, "s.crt", right.issue_cert("a").cert_chain_pems[0].bytes().decode())
    write(tmp_path, "other.crt", trustme.CA().cert_pem.bytes().decode())
    flags = "--etcd-servers=https://127.0.0.1:2379 --etcd-cafile=/other.crt --client-ca-file=/other.crt"
    unit = write(
        tmp_path, "etc/systemd/system/kube-apiserver.service", f"[Service]\nExecStart=/bin/kube-apiserver {flags}"
    )
    (unit.parent / "multi-user.target.wants").mkdir()
    (unit.parent / "multi-user.target.wants" / unit.name).symlink_to(unit)
    of = host(tmp_path, unit=f"{UNIT} --listen-client-urls=https://127.0.0.1:2379 --cert-file=/s.crt --key-file=/s.key")
    server = machine.with_installation(
        of, discover(tmp_path), LocalHost(tmp_path), SystemClock(), stands_by=False
    ).api_server
    own = replace(SERVER_CERTIFICATE, path=shown, authority=tmp_path / "ca.crt")
    found = repaired(
        replace(
            of,
            api_server=server,
            certificates=(own,),
            live=LIVE,
            processes=(ETCD,),
            listeners=FACTS.listeners,
            stored=None,
        )
    )
    assert str(found.repair.steps[-1]) == "restart kube-apiserver.service"
    assert unit.read_text().endswith("--etcd-cafile=/ca.crt --client-ca-file=/other.crt")


def test_a_certificate_of_an_intermediate_authority_is_trusted(tmp_path: Path) -> None:
    root = trustme.CA()
    chain = "".join(each.bytes().decode() for each in root.create_child_ca().issue_cert("a").cert_chain_pems)
    for authority, is_trusted in ((root, True), (trustme.CA(), False)):
        trusted = write(tmp_path, "ca.crt", authority.cert_pem.bytes().decode())
        place = CertificatePaths("", write(tmp_path, "s.crt", chain), authority=trusted)
        assert read(place).is_issued_by_authority is is_trusted


def test_files_that_etcd_ignores_are_not_closed_to_it(tmp_path: Path) -> None:
    """An etcd with its own disk has a `lost+found` that belongs to root."""
    data = write(tmp_path, "var/lib/etcd/member/snap/db").parents[2]
    (data / "lost+found").mkdir()
    for each in (data, *data.rglob("*")):
        each.chmod(0o700 if each.name in ("lost+found", "db") else 0o777)
    installation = host(tmp_path, unit=f"{UNIT}\nUser={os.getuid() + 1}\n").installation
    assert installation is not None
    closed = disks.closed_paths(LocalHost(tmp_path), installation, data)
    assert [each.path.name for each in closed if not each.is_parent] == ["db"]


def test_the_last_line_of_a_panic_does_not_hide_its_reason(tmp_path: Path) -> None:
    """Go repeats the message of a panic without its error."""
    reason = '{"level":"panic","msg":"failed to open database","error":"cannot allocate memory"}'
    assert said(logged(tmp_path, reason, "panic: failed to open database")).cause == "out-of-memory"


def test_the_log_moves_into_the_directory_that_etcd_cannot_replace(tmp_path: Path) -> None:
    (tmp_path / "wal").mkdir()
    of = logged(tmp_path, "failed to create WAL: mkdir /wal.tmp: permission denied", flags="--wal-dir=/wal")
    repaired(of)
    assert of.installation is not None
    assert "--wal-dir=/wal/wal\n" in of.installation.found_in.read_text()


@pytest.mark.parametrize(
    ("lines", "code", "is_found"),
    [
        (("Starting etcd...", FAILED, "Starting etcd..."), "unit-command-failed", True),
        (("Starting etcd...", BEGUN, "etcd.service: Main process exited", FAILED), "unit-command-failed", False),
        ((BEGUN, SERVED, FAILED, "Failed to start etcd."), "unit-command-failed", True),
        ((BEGUN, SERVED, "Stopping etcd...", FAILED), "unit-command-failed", False),
        ((SERVED, "Starting etcd...", BEGUN, FAILED, "Failed to start etcd."), "unit-command-failed", False),
        ((BEGUN, SERVED, "etcd.service: start operation timed out. Terminating."), "notice-ignored", True),
        ((SERVED, BEGUN, "etcd.service: start operation timed out. Terminating."), "notice-ignored", False),
    ],
)
def test_the_order_of_systemds_messages_decides(
    lines: tuple[str, ...], code: str, is_found: bool, tmp_path: Path
) -> None:
    assert (code in said(logged(tmp_path, *lines)).explains) is is_found


@pytest.mark.parametrize(
    ("kind", "state", "killed", "cause"),
    [
        ("forking", UnitState.CHANGING, 0, "settings-wrong"),
        ("dbus", UnitState.CHANGING, 0, "settings-wrong"),
        ("notify", UnitState.CHANGING, 1, "ended-from-outside"),
        ("oneshot", UnitState.CHANGING, 1, "ended-from-outside"),
        ("notify", UnitState.CHANGING, 0, "none"),
        ("oneshot", UnitState.CHANGING, 0, "none"),
        ("forking", UnitState.ACTIVE, 0, "none"),
        ("notify", UnitState.ACTIVE, 1, "none"),
    ],
)
def test_an_etcd_that_serves_until_the_start_timeout_is_not_healthy(
    kind: str, state: UnitState, killed: int, cause: str, tmp_path: Path
) -> None:
    found = replace(
        host(tmp_path, unit=UNIT.replace("notify", kind)),
        live=LIVE,
        processes=(ETCD,),
        listeners=FACTS.listeners,
        stored=None,
        units={"etcd.service": state},
        log=log_of("journalctl -u etcd", (), killed),
    )
    assert said(found).cause == cause


def test_a_message_without_a_flag_leads_to_the_settings(tmp_path: Path) -> None:
    of = logged(tmp_path, 'failed to verify flags: couldn\'t open sink "/log/a.log"', flags="--log-outputs=/log/a.log")
    assert ("/log/a.log" in said(of).sentence, said(of).next_command) == (
        True,
        f"sudo cat -n {of.installation.found_in}",
    )


def test_members_with_different_authorities_do_not_send_people_to_each_other(tmp_path: Path) -> None:
    lines = (
        "rafthttp: x509: certificate signed by unknown authority",
        "peer endpoint: remote error: tls: bad certificate",
    )
    of = logged(tmp_path, *lines, flags="--peer-trusted-ca-file=/ca.crt")
    assert "-fingerprint" in said(replace(of, certificates=(SERVER_CERTIFICATE,))).next_command


def test_a_restart_does_not_wait_for_a_majority_that_is_down(tmp_path: Path) -> None:
    of = logged(tmp_path, "listen tcp 127.0.0.1:2379: bind: address already in use")
    assert said(of).next_command.endswith("restart etcd.service")
    assert said(replace(of, peers=SILENT)).next_command.endswith("restart --no-block etcd.service")


def test_a_start_does_not_wait_for_a_majority_that_is_down(tmp_path: Path) -> None:
    of = replace(logged(tmp_path), units={"etcd.service": UnitState.INACTIVE})
    assert "start etcd" in said(of).next_command
    assert "start --no-block etcd" in said(replace(of, peers=SILENT)).next_command


def test_a_member_that_never_started_is_named_also_after_a_restart(tmp_path: Path) -> None:
    new = replace(peer("a9a32275d04758bb", "http://10.0.0.9:2379"), is_unstarted=True)
    found = said(replace(logged(tmp_path), peers=(new,), processes=(ETCD,), stored=None))
    assert found.decision.endswith("--gone a9a32275d04758bb`")


def test_a_host_is_given_up_under_the_name_that_the_other_member_has_for_it(tmp_path: Path) -> None:
    """A member that has never started has no name in the cluster."""
    other = peer("b", "http://10.0.0.2:2379", True, False, {3})
    other = replace(
        other, answer=replace(other.answer, members=(member(3, name="b"), member(0x69A65198CA38DA5A, name="")))
    )
    assert (
        "--gone 69a65198ca38da5a"
        in said(replace(logged(tmp_path, "error validating peerURLs"), peers=(other,))).next_command
    )


def test_a_host_that_stands_by_says_how_to_go_on_alone(tmp_path: Path) -> None:
    of = replace(logged(tmp_path), open_recovery="--join URL", peers=SILENT)
    assert "`sudo backstay recover --gone b --gone c`" in said(of).decision


def test_members_that_all_look_for_a_cluster_are_not_advised_to_join_each_other(tmp_path: Path) -> None:
    """An etcd that looks for its cluster listens on its peer port, but has no data to offer."""
    of = logged(tmp_path, SERVED, "cannot fetch cluster info from peer urls: could not retrieve cluster information")
    found = said(replace(of, peers=tuple(replace(each, listens=True) for each in SILENT)))
    assert "--join" not in found.next_command
    assert "Unknown: the state of b and c" in found.sentence


def test_an_init_script_may_take_its_names_from_its_own(tmp_path: Path) -> None:
    write(tmp_path, "etc/default/etcd", 'OPTIONS="--data-dir=/data"\n')
    write(tmp_path, "etc/init.d/etcd", "#!/bin/sh\nN=$(basename $0)\n. /etc/default/$N\n/opt/bin/$N $OPTIONS\n")
    chosen = discover(tmp_path).chosen
    assert chosen is not None
    assert chosen.data_dir == tmp_path / "data"


def test_a_word_that_etcd_refuses_is_shown_in_its_file(tmp_path: Path) -> None:
    assert "sudo cat -n " in said(logged(tmp_path, "error verifying flags, '>>' is not a valid flag.")).next_command


def test_a_wrong_cgroup_driver_is_named_while_etcd_serves_between_two_endings(tmp_path: Path) -> None:
    words = log_of("1.log", (), killed=1)  # the kubelet has deleted the logs of all earlier endings
    found = said(replace(FACTS, log=words, has_other_cgroup_driver=True))
    assert found.cause == "ended-from-outside"


@pytest.mark.parametrize("program", ["usr/bin/containerd", "usr/local/bin/containerd"])
def test_the_cgroup_driver_is_checked_for_containerd_from_a_package_or_an_archive(program: str, tmp_path: Path) -> None:
    write(tmp_path, "var/lib/kubelet/config.yaml", "cgroupDriver: systemd\n")
    assert not machine._has_other_cgroup_driver(LocalHost(tmp_path))
    write(tmp_path, program)
    assert machine._has_other_cgroup_driver(LocalHost(tmp_path))
    write(tmp_path, "etc/containerd/config.toml", "  SystemdCgroup = true\n")
    assert not machine._has_other_cgroup_driver(LocalHost(tmp_path))


def test_an_open_recovery_does_not_hide_why_etcd_refuses_to_start(tmp_path: Path) -> None:
    of = logged(tmp_path, flags="--quota-backend-bytes=8G")
    assert said(replace(of, open_recovery="--resume")).cause == "recovery-open", "the data is not in place yet"
    found = said(replace(of, open_recovery="--resume", stored=own_files()))
    assert (found.cause, found.summary.endswith("--resume`")) == ("settings-wrong", True)
