"""One cause, and the one that explains the others."""

from __future__ import annotations

import shlex
import subprocess
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.doctor import checks
from backstay.doctor.check import run_checks
from backstay.doctor.diagnosis import diagnose
from backstay.doctor.facts import BackupFacts, Facts, OtherMember
from backstay.host import UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import InstallationKind
from backstay.recover.bootstrap.survivors import parse
from tests.support.doctor_failures import DAMAGED, DEAD
from tests.support.doctor_triggers import TRIGGERS, no_answer
from tests.unit.doctor.healthy import BACKUP, DISK, ETCD, FACTS, INSTALLATION, NOW, facts, live

FULL = replace(DISK, available=1 << 20)
API_SERVER_DOWN = replace(FACTS.api_server, ready=None)  # type: ignore[type-var]


def cause(of: Facts) -> str:
    return diagnose(run_checks(checks.ALL, of), of).cause


def test_a_healthy_host_has_no_cause() -> None:
    assert cause(FACTS) == "none"


@pytest.mark.parametrize(
    ("of", "expected"),
    [
        (facts(**DEAD, data_disk=FULL, stored=DAMAGED, api_server=API_SERVER_DOWN), "disk-full-and-database-damaged"),
        (facts(**DEAD, data_disk=FULL, api_server=API_SERVER_DOWN), "disk-full"),
        (facts(**DEAD, stored=DAMAGED, api_server=API_SERVER_DOWN), "database-damaged"),
        (facts(**DEAD, api_server=API_SERVER_DOWN), "etcd-not-running"),
        (facts(api_server=API_SERVER_DOWN), "api-server-not-ready"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_first_cause_in_the_chain_is_named(of: Facts, expected: str) -> None:
    assert cause(of) == expected


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("quota-exceeded", "quota-exceeded"),
        ("alarm-nospace", "quota-exceeded"),
        ("certificate-expired", "certificate-expired"),
        ("certificate-issuer", "certificate-wrong"),
        ("hashes-differ", "members-diverged"),
        ("no-quorum", "quorum-lost"),
        ("port-taken", "port-taken"),
        ("member-removed", "member-removed"),
        ("credentials-refused", "no-access"),
        ("backup-invalid", "backup-invalid"),
    ],
)
def test_each_trouble_alone_is_its_own_cause(code: str, expected: str) -> None:
    assert cause(TRIGGERS[code]()) == expected


@pytest.mark.parametrize(
    ("code", "expected", "command"),
    [
        ("disk-full", "disk-full", "sudo du -xh "),
        ("disk-read-only", "disk-read-only", "sudo dmesg "),
        ("inodes-gone", "inodes-gone", "sudo du --inodes "),
        ("inodes-low", "none", "backstay explain inodes-low"),
        ("certificate-not-yet-valid", "certificate-not-yet-valid", "date -u "),
    ],
)
def test_the_next_command_addresses_the_cause_and_not_a_side_effect(code: str, expected: str, command: str) -> None:
    """A disk with free inodes left, or a read-only one, is not full; and a certificate from tomorrow needs no renewal."""
    found = diagnose(run_checks(checks.ALL, TRIGGERS[code]()), TRIGGERS[code]())
    assert (found.cause, found.next_command.startswith(command)) == (expected, True)


def test_the_next_command_restores_the_newest_backup_that_is_whole() -> None:
    damaged = facts(**DEAD, stored=DAMAGED)
    command = diagnose(run_checks(checks.ALL, damaged), damaged).next_command
    assert command == "sudo backstay recover --from /backup/etcd-backup-20261120-180000.db.age"


@pytest.mark.parametrize(
    ("revision", "expected"),
    [(10**10, "sudo backstay recover --join https://cp2:2379 --cluster-name "), (1, "ssh cp2 ")],
)
def test_the_cluster_with_more_history_is_kept(revision: int, expected: str) -> None:
    """An emptied first host founds one with the old id of its member, so the lists of members have one in common."""
    known = facts().own_member
    other = OtherMember("cp2", "https://cp2:2379", True, True, known.lists | {77}, known.cluster_id + 1, revision)
    split = facts(others=(other,))
    found = diagnose(run_checks(checks.ALL, split), split)
    assert found.cause == "two-clusters"
    assert found.next_command.startswith(expected)


@pytest.mark.parametrize(
    ("name", "expected"),
    [("a-host", "sudo backstay recover --join https://a-host:2379 "), ("z-host", "ssh z-host sudo backstay doctor")],
)
def test_hosts_that_each_restored_a_backup_are_two_clusters_despite_equal_ids(name: str, expected: str) -> None:
    """Their revisions are equal too, so the name decides which of them stays."""
    split = facts(others=(replace(facts().own_member, name=name, url=f"https://{name}:2379", names=(name,)),))
    found = diagnose(run_checks(checks.ALL, split), split)
    assert found.cause == "two-clusters"
    assert found.next_command.startswith(expected)


def test_a_member_that_answers_at_a_second_address_is_the_same_cluster() -> None:
    same = facts(others=(replace(facts().own_member, name="alias", url="https://alias:2379"),))
    assert diagnose(run_checks(checks.ALL, same), same).cause == "none"


def test_a_damaged_member_joins_also_while_the_others_elect_a_leader() -> None:
    """Members that are electing a leader are neither healthy nor down."""
    others = tuple(OtherMember(name, f"https://{name}:2379", True, False, frozenset()) for name in ("cp2", "cp3"))
    damaged = facts(**DEAD, stored=DAMAGED, others=others)
    command = diagnose(run_checks(checks.ALL, damaged), damaged).next_command
    assert command.startswith("sudo backstay recover --join https://cp2:2379 ")


def test_the_last_of_two_members_bootstraps_the_cluster_again() -> None:
    """One of two is no majority, so a host without data would wait for ever."""
    damaged = facts(**DEAD, stored=DAMAGED, others=(OtherMember("cp2", "https://cp2:2379", True, False, frozenset()),))
    here, there = diagnose(run_checks(checks.ALL, damaged), damaged).next_command.split(" && ssh cp2 ")
    assert here == "sudo backstay recover --stand-by --for cp2"
    assert shlex.split(there, comments=True)[0].startswith(f"{here} && sudo backstay recover --from /")


def test_a_command_for_another_host_is_quoted_for_its_shell() -> None:
    """`ssh` hands its words to a second shell, which split the line behind --seen."""
    line = "{} member={} cluster=1 last=3,{} revision=9 hash=1 compacted=-1 data=whole state=standing-by"
    own, best = (parse(line.format(*each)) for each in (("control-plane", 1, 5), ("cp2", 2, 7)))
    others = (OtherMember("cp2", "https://cp2:2379", False, False, frozenset()),)
    lost = facts(**DEAD, others=others, survivors=(own, best))
    ssh, host, command = shlex.split(diagnose(run_checks(checks.ALL, lost), lost).next_command, comments=True)
    assert (ssh, host) == ("ssh", "cp2")
    assert shlex.split(command)[-2:] == ["--seen", str(own)]


def test_a_manifest_restored_on_an_empty_disk_bootstraps_no_cluster(tmp_path: Path) -> None:
    """The kubelet starts etcd as soon as the file is there."""
    lost = facts(**DEAD, installation=replace(INSTALLATION, kind=InstallationKind.KUBEADM_FILES))
    found = diagnose(run_checks(checks.ALL, lost), lost)
    assert found.cause == "manifest-missing"
    stop, make, seal, start = found.next_command.partition("   #")[0].split(" && ")
    assert (stop, start) == ("sudo systemctl stop kubelet", "sudo systemctl start kubelet")
    assert make == "sudo kubeadm init phase etcd local"
    manifest = tmp_path / "etcd.yaml"
    manifest.write_text("    - etcd\n    - --initial-cluster=cp1=https://10.0.0.1:2380\n    - --name=cp1\n")
    subprocess.run([*shlex.split(seal)[1:-1], manifest], check=True)
    assert "    - --initial-cluster-state=existing\n    - --name=cp1\n" in manifest.read_text()


def test_an_etcd_of_a_user_in_a_pod_does_not_stand_for_that_of_the_host() -> None:
    dead = facts(**{**DEAD, "processes": (replace(ETCD, is_workload=True),)})
    assert cause(dead) == "etcd-not-running"
    assert not dead.etcd_processes


@pytest.mark.parametrize("age", [None, timedelta(days=400)], ids=["no file", "an old file"])
def test_a_repository_backup_is_preferred_to_a_missing_or_older_file(age: timedelta | None) -> None:
    old = () if age is None else (BackupFacts(Path("/backup"), (replace(BACKUP, modified=NOW - age),), DISK),)
    lost = facts(**DEAD, stored=DAMAGED, backups=old, repositories=("near",))
    found = run_checks(checks.ALL, lost)
    assert not {"no-backup", "backup-old"} & {each.code for each in found}
    assert "sudo backstay restore near --to /var/lib/backstay/snapshots/near.db " in diagnose(found, lost).next_command
    fresh = replace(lost, backups=FACTS.backups)
    assert diagnose(run_checks(checks.ALL, fresh), fresh).next_command == f"sudo backstay recover --from {BACKUP.path}"


@pytest.mark.parametrize(
    ("state", "expected"), [(UnitState.INACTIVE, "start kubelet"), (UnitState.CHANGING, "-u kubelet")]
)
def test_a_kubelet_that_fails_again_and_again_is_not_started_once_more(state: UnitState, expected: str) -> None:
    found = facts(**DEAD, units={KUBELET: state})
    assert diagnose(run_checks(checks.ALL, found), found).next_command.endswith(expected)


@pytest.mark.parametrize(
    ("others", "expected", "advice"),
    [
        ((), "etcd-not-running", "crictl logs"),
        ((OtherMember("cp2", ""), OtherMember("cp3", "")), "quorum-lost", "ssh cp2 sudo backstay doctor"),
        ((OtherMember("cp2", ""), OtherMember("cp3", "", is_running=True)), "etcd-not-running", "crictl logs"),
    ],
    ids=["alone", "without the others", "with a majority"],
)
def test_an_etcd_that_listens_and_says_nothing_starts_or_waits_for_the_others(
    others: tuple[OtherMember, ...], expected: str, advice: str
) -> None:
    """It opens its port before it reads its data. After a power cut the first of three hosts waits so."""
    found = facts(live=live([no_answer()]), others=others, api_server=API_SERVER_DOWN)
    assert cause(found) == expected
    assert advice in diagnose(run_checks(checks.ALL, found), found).next_command
