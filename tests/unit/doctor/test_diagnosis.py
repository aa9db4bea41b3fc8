"""One cause, and the one that explains the others."""

import shlex
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose, run_checks
from backstay.doctor.facts import BackupFacts, EarlierHistory, Facts
from backstay.doctor.live_facts import Peer
from backstay.etcd.messages.results import Alarm, AlarmType
from backstay.host import UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import Discovery, InstallationKind
from backstay.recover.bootstrap.survivors import parse
from backstay.text.values import MemberId
from backstay.verdict.state import HERE, ClusterState, Source, at_revision
from tests.support.hosts.host_layouts import pod
from tests.support.incidents.doctor_failures import DAMAGED, DEAD
from tests.support.incidents.doctor_triggers import OTHER_URL, TRIGGERS, no_answer
from tests.support.incidents.doctor_units import repaired, said
from tests.unit.doctor.healthy import (
    BACKUP,
    DISK,
    ETCD,
    FACTS,
    INSTALLATION,
    NOW,
    URL,
    facts,
    hashed,
    health,
    live,
    member,
    peer,
    status,
)

FULL = replace(DISK, available=1 << 20)
API_SERVER_DOWN = replace(FACTS.api_server, ready=None)  # type: ignore[type-var]


def cause(of: Facts) -> str:
    return diagnose(run_checks(checks.ALL, of), of).cause


@pytest.mark.parametrize("other_hash", [1, 2, None])
def test_the_alarm_corrupt_is_disarmed_only_if_all_members_have_the_same_hash(other_hash: int | None) -> None:
    two = TRIGGERS["hashes-differ"]()
    assert two.live is not None
    healths = [replace(one, alarms=(Alarm(MemberId(9), AlarmType.CORRUPT),)) for one in two.live.healths]
    hashes = {URL: hashed(1)} | ({OTHER_URL: hashed(other_hash)} if other_hash else {})
    of = facts(live=live(healths, (member(2), member(3, name="cp2"))), hashes=hashes)
    found = diagnose(run_checks(checks.ALL, of), of)
    assert found.cause == "members-diverged"
    assert ("alarm disarm" in found.next_command) is (other_hash == 1)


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
        ("certificate-not-yet-valid", "certificate-not-yet-valid", "date"),
    ],
)
def test_the_next_command_addresses_the_cause_and_not_a_side_effect(code: str, expected: str, command: str) -> None:
    """A disk with free inodes left, or a read-only one, is not full; and a certificate from tomorrow needs no renewal."""
    found = diagnose(run_checks(checks.ALL, TRIGGERS[code]()), TRIGGERS[code]())
    assert (found.cause, found.next_command.startswith(command)) == (expected, True)


def test_the_next_command_restores_the_newest_backup_that_is_whole() -> None:
    damaged = facts(**DEAD, stored=DAMAGED)
    command = diagnose(run_checks(checks.ALL, damaged), damaged).next_command
    assert command == "sudo backstay recover"
    named = replace(damaged, named_backups=(Path("/backup"),))
    assert said(named).next_command == "sudo backstay recover --from /backup/etcd-backup-20261120-180000.db.age"


def test_the_next_command_restores_the_file_that_proves_a_loss_and_not_a_newer_empty_one() -> None:
    good, empty = BACKUP, replace(BACKUP, path=Path("/backup/empty.db"), modified=NOW)
    (directory,) = FACTS.backups  # type: ignore[misc]
    emptied = facts(
        backups=(replace(directory, files=(good, empty)),),
        earlier=EarlierHistory(500, good.path, "the revision has fallen"),
        named_backups=(Path("/backup"),),
    )
    assert f"--from {good.path}" in said(emptied).next_command


def test_a_member_that_answers_at_a_second_address_is_the_same_cluster() -> None:
    assert cause(facts(peers=(peer("alias", "https://alias:2379", True, True, {2}),))) == "none"


def test_a_damaged_member_joins_also_while_the_others_elect_a_leader() -> None:
    """Members that are electing a leader are neither healthy nor down."""
    others = tuple(peer(name, f"https://{name}:2379", True, False, {2, 3, 4}) for name in ("cp2", "cp3"))
    damaged = facts(**DEAD, stored=DAMAGED, peers=others)
    command = diagnose(run_checks(checks.ALL, damaged), damaged).next_command
    assert command.startswith("sudo backstay recover --join https://cp2:2379 ")


def test_the_last_of_two_members_bootstraps_the_cluster_again() -> None:
    """One of two is not a majority, so a host without data would wait for ever."""
    damaged = facts(**DEAD, stored=DAMAGED, peers=(peer("cp2", "https://cp2:2379", True, False, {2, 3}),))
    here, there = diagnose(run_checks(checks.ALL, damaged), damaged).next_command.split(" && ssh cp2 ")
    assert here == "sudo backstay recover --stand-by --for cp2"
    assert shlex.split(there, comments=True)[0].startswith(f"{here} && sudo backstay recover --gone control-plane")


def test_a_command_for_another_host_is_quoted_for_its_shell() -> None:
    """`ssh` hands its words to a second shell, which split the line behind --seen."""
    line = "{} member={} cluster=1 last=3,{} revision=9 hash=1 compacted=-1 data=whole state=standing-by"
    own, best = (parse(line.format(*each)) for each in (("control-plane", 1, 5), ("cp2", 2, 7)))
    others = (peer("cp2", "https://cp2:2379", False, False, frozenset()),)
    lost = facts(**DEAD, peers=others, survivors=(own, best))
    ssh, host, command = shlex.split(diagnose(run_checks(checks.ALL, lost), lost).next_command, comments=True)
    assert (ssh, host) == ("ssh", "cp2")
    assert shlex.split(command)[-2:] == ["--seen", str(own)]


def test_a_manifest_restored_on_an_empty_disk_bootstraps_no_cluster(tmp_path: Path) -> None:
    """The kubelet starts etcd as soon as the file is there."""
    moved = tmp_path / "root/etcd.yaml"
    moved.parent.mkdir()
    moved.write_text(pod("etcd", ["etcd", "--name=cp1", "--data-dir=/data"], {"/data": "/data"}))
    found = Discovery((), None, (), (), manifests=tmp_path / "manifests")
    lost = facts(
        **DEAD, root=tmp_path, discovery=found, installation=replace(INSTALLATION, kind=InstallationKind.KUBEADM_FILES)
    )
    assert (said(lost).cause, said(lost).next_command) == ("manifest-missing", "")
    assert said(lost).decision.index("kubeadm join phase") < said(lost).decision.index("kubeadm init phase")
    repaired(replace(lost, moved_manifest=moved))
    assert (
        "    - --name=cp1\n    - --initial-cluster-state=existing\n" in (tmp_path / "manifests/etcd.yaml").read_text()
    )


def test_an_etcd_of_a_user_in_a_pod_does_not_stand_for_that_of_the_host() -> None:
    dead = facts(**{**DEAD, "processes": (replace(ETCD, is_workload=True),)})
    assert cause(dead) == "etcd-not-running"
    assert not dead.etcd_processes


@pytest.mark.parametrize("age", [None, timedelta(days=400)], ids=["no file", "an old file"])
def test_a_repository_stands_for_a_missing_or_older_backup_file(age: timedelta | None) -> None:
    old = () if age is None else (BackupFacts(Path("/backup"), (replace(BACKUP, modified=NOW - age),), DISK),)
    lost = facts(**DEAD, stored=DAMAGED, backups=old, repositories=("near",))
    found = run_checks(checks.ALL, lost)
    assert not {"no-backup", "backup-old"} & {each.code for each in found}
    assert diagnose(found, lost).next_command == "sudo backstay recover"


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
        ((peer("cp2", ""), peer("cp3", "")), "quorum-lost", "ssh cp2 sudo backstay doctor"),
        ((peer("cp2", ""), peer("cp3", "", listens=True)), "etcd-not-running", "crictl logs"),
    ],
    ids=["alone", "without the others", "with a majority"],
)
def test_an_etcd_that_listens_and_says_nothing_starts_or_waits_for_the_others(
    others: tuple[Peer, ...], expected: str, advice: str
) -> None:
    """It opens its port before it reads its data. After a power cut the first of three hosts waits so."""
    found = facts(live=live([no_answer()]), peers=others, api_server=API_SERVER_DOWN)
    assert cause(found) == expected
    assert advice in diagnose(run_checks(checks.ALL, found), found).next_command


def test_a_new_cluster_without_keys_joins_the_cluster_that_still_lists_its_host() -> None:
    empty = ClusterState(members=(), sources=(Source.of_member(HERE, at_revision(1)),))
    found = said(facts(peers=(peer("cp2", "https://cp2:2379", True, True, {2, 77}, 2, 900),), compared=empty))
    assert found.next_command.startswith("sudo backstay recover --join https://cp2:2379 ")


@pytest.mark.parametrize(("ids", "revision"), [({77}, 10**10), ({2, 77}, 900)])
def test_a_person_decides_which_of_two_clusters_stays(ids: set[int], revision: int) -> None:
    """An emptied first host founds one with the old id of its member. A restore raises the revision, so that decides nothing."""
    found = said(facts(peers=(peer("cp2", "https://cp2:2379", True, True, ids, 2, revision),)))
    assert (found.cause, found.next_command) == (
        "two-clusters",
        "sudo backstay keys live --count --endpoints https://cp2:2379",
    )
    assert "`sudo backstay recover --join https://cp2:2379 --cluster-name control-plane`" in found.decision


def test_hosts_that_each_restored_a_backup_are_two_clusters_despite_equal_ids() -> None:
    twin = replace(FACTS.own_answer, name="cp2", members=(member(2, name="cp2"),))  # type: ignore[type-var]
    assert cause(facts(peers=(Peer("cp2", "cp2", "https://cp2:2379", True, twin),))) == "two-clusters"  # type: ignore[arg-type]


def test_a_key_of_the_api_server_is_not_restored_while_etcd_is_empty() -> None:
    """With its key, the API server would start on the empty etcd, and the nodes would stop their pods."""
    missing = TRIGGERS["control-plane-files-missing"]()
    empty = live([health(header=status().header._replace(revision=1))])
    codes = [{finding.code for finding in said(each).findings} for each in (missing, replace(missing, live=empty))]
    assert ["control-plane-files-missing" in found for found in codes] == [True, False]
