"""Each rule of the proof, and each way in which a log ends. `tests/model/test_roll_forward.py` has the histories of real etcds."""

import fcntl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.formats import mvcc, requests, schema
from backstay.formats.requests import (
    Alarm,
    AlarmAction,
    Compaction,
    Compare,
    CompareTarget,
    DeleteRange,
    LeaseGrant,
    Operation,
    Put,
    Txn,
)
from backstay.formats.schema import AlarmType
from backstay.snapshot import roll_forward
from backstay.snapshot.opened import open_directory, open_file
from backstay.snapshot.roll_forward import RollForward
from backstay.snapshot.roll_forward.report import Ending
from backstay.snapshot.roll_forward.roll import save
from backstay.store.durable.open import check_store
from backstay.text.values import Revision
from tests.support.etcd.small_member import SmallMember

PURGED = 5
"""A log that begins with this entry does not have the whole history."""
NO_SPACE = Alarm(AlarmAction.ACTIVATE, 1, AlarmType.NOSPACE)
SPACE = Alarm(AlarmAction.DEACTIVATE, 1, AlarmType.NOSPACE)


def rolled(backup: Path, directory: Path, member: SmallMember | None = None, **options: Any) -> RollForward:
    """Roll forward. The plan must equal the result, and the newer records must be those of `member`."""
    target = directory.with_name(f"{directory.name}-{len(list(directory.parent.iterdir()))}.db")
    with open_file(backup) as store, roll_forward.open_log(directory) as log:
        try:
            report = save(store, log, target, disk=LocalDisk(), **options)
        except errors.BackstayError:
            assert not list(target.parent.glob(f"{target.name}*"))
            raise
        assert roll_forward.plan(store, log, **options) == report
    with open_file(target) as result:
        assert result.revision == report.revision
        if member is not None:
            newer = [
                each
                for each in member.state.records()
                if report.backup_revision < each.revision.main <= report.revision
            ]
            assert list(result.records(report.backup_revision + 1)) == newer  # type: ignore[arg-type]
    return report


def refusal(backup: Path, directory: Path, **options: Any) -> str:
    with pytest.raises(errors.RollForwardUnproven) as caught:
        rolled(backup, directory, **options)
    return caught.value.why


def backed_up(path: Path, member: SmallMember | None = None, name: str = "early") -> tuple[SmallMember, Path]:
    """Ten writes, a backup, and ten more."""
    member = member or SmallMember()
    member.put(name, 10)
    backup = member.backup(path / f"{name}.db")
    member.put("late", 10)
    return member, backup


def segment(directory: Path) -> Path:
    return next((directory / "member/wal").iterdir())


def change(path: Path, old: bytes, new: bytes) -> None:
    data = path.read_bytes()
    assert old in data and len(old) == len(new)
    path.write_bytes(data.replace(old, new, 1))


# --- where it ends ---


@pytest.mark.parametrize("first", [1, PURGED])
def test_every_later_write_is_added(tmp_path: Path, first: int, implementation: str) -> None:
    member, backup = backed_up(tmp_path)
    member.ask(LeaseGrant(60, 5), Put(b"late-1", lease=5, ignore_value=True), Put(b"late-1", ignore_value=True))
    member.ask(
        Txn((Compare(target=CompareTarget.VALUE, key=b"late-2", value=b"late 13"),), (Operation(put=Put(b"seen")),))
    )
    report = rolled(backup, member.directory(tmp_path / "data", first=first), member)
    assert (report.revision, report.writes, report.ending, report.left_out) == (24, 13, Ending.END, 0)
    assert report.summary == "13 writes from the WAL, up to revision 24; the WAL was read to the end"


def test_a_single_member_has_acknowledged_writes_beyond_its_commit_index(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    report = rolled(backup, member.directory(tmp_path / "data", commit=15), member)
    assert report.is_complete and report.writes == 10


def test_one_of_several_members_stops_at_its_commit_index_unless_its_log_is_adopted(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path, SmallMember(members=3))
    directory = member.directory(tmp_path / "data", commit=len(member.entries) - 3)
    report = rolled(backup, directory, member)
    assert (report.writes, report.ending, report.left_out, report.is_complete) == (7, Ending.UNCOMMITTED, 3, False)
    assert rolled(backup, directory, member, adopt_log=True).writes == 10


def test_uncommitted_entries_before_damage_are_never_adopted(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path, SmallMember(members=3))
    directory = member.directory(tmp_path / "data", commit=len(member.entries) - 8)
    change(segment(directory), b"late-6", b"LATE-6")
    report = rolled(backup, directory, member, adopt_log=True)
    assert (report.writes, report.ending) == (2, Ending.DAMAGED)


@pytest.mark.parametrize("size", [120, 2_000], ids=["inside a sector", "several sectors"])
def test_a_torn_record_ends_the_log_and_loses_nothing(tmp_path: Path, size: int) -> None:
    member, backup = backed_up(tmp_path)
    member.ask(Put(b"torn", b"x" * size))
    path = segment(member.directory(tmp_path / "data"))
    data = path.read_bytes()
    path.write_bytes(data[: data.index(b"torn") + 100].ljust(len(data), b"\0"))
    report = rolled(backup, tmp_path / "data", member)
    assert (report.writes, report.ending, report.is_complete) == (10, Ending.TORN, True)


@pytest.mark.parametrize("harm", [b"y" * 1_500, bytes(1_500)], ids=["overwritten", "zeroed like a torn record"])
def test_damage_in_the_middle_ends_the_log_and_is_reported(tmp_path: Path, harm: bytes) -> None:
    member, backup = backed_up(tmp_path)
    member.ask(Put(b"hit", b"x" * 1_500))
    member.put("lost", 5)
    change(segment(member.directory(tmp_path / "data")), b"x" * 1_500, harm)
    report = rolled(backup, tmp_path / "data", member)
    assert (report.writes, report.ending, report.left_out, report.is_complete) == (10, Ending.DAMAGED, 6, False)
    assert "later writes may be missing: the WAL is unusable after entry 23" in report.summary


def test_damage_before_the_backup_does_not_matter(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    change(segment(member.directory(tmp_path / "data")), b"early-3", b"EARLY-3")
    assert rolled(backup, tmp_path / "data", member).is_complete


@pytest.mark.parametrize("evidence", ["database", "raft snapshot", "archive"])
def test_a_log_that_has_lost_its_end_is_not_called_complete(tmp_path: Path, evidence: str) -> None:
    member, backup = backed_up(tmp_path)
    directory = member.directory(tmp_path / "data")
    member.put("lost", 3)
    if evidence == "database":
        member.backup(directory / "member/snap/db")
    elif evidence == "raft snapshot":
        (directory / f"member/snap/{2:016x}-{26:016x}.snap").touch()
    report = rolled(backup, directory, member, archive=list(member.state.records()) if evidence == "archive" else ())
    assert (report.writes, report.ending, report.is_complete) == (10, Ending.ENDS_EARLY, False)


def _nested_put_without_space(member: SmallMember) -> None:
    member.ask(NO_SPACE, Txn(success=(Operation(txn=Txn(success=(Operation(put=Put(b"k")),))),)), SPACE)


def _nested_put_without_permission(member: SmallMember) -> None:
    member.ask(
        requests.UserAdd("root"), requests.UserGrantRole("root", "root"), requests.UserAdd("eve"), requests.AuthEnable()
    )
    member.ask(Txn(success=(Operation(txn=Txn(success=(Operation(put=Put(b"k")),))),)), user="eve")


@pytest.mark.parametrize("ask", [_nested_put_without_space, _nested_put_without_permission])
def test_it_ends_before_a_request_that_only_some_releases_apply(
    tmp_path: Path, ask: Callable[[SmallMember], None]
) -> None:
    member, backup = backed_up(tmp_path)
    ask(member)
    member.ask(Put(b"after"), user="root")
    report = rolled(backup, member.directory(tmp_path / "data"), member)
    assert (report.writes, report.ending) == (10, Ending.UNUSABLE) and "depends on the etcd version" in report.why


def test_a_put_that_the_alarm_has_refused_is_not_added(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    member.ask(NO_SPACE, Put(b"refused"), DeleteRange(b"late-1"), SPACE, Put(b"accepted"))
    assert rolled(backup, member.directory(tmp_path / "data"), member).writes == 12


def test_history_that_the_cluster_has_compacted_is_left_out(tmp_path: Path) -> None:
    """Otherwise the result could be much larger than the database ever was, and exceed the quota."""
    member, backup = backed_up(tmp_path)
    member.ask(
        DeleteRange(b"early-1"), *[Put(b"early-2", bytes(10_000))] * 50, Compaction(72), Put(b"early-2", b"last")
    )
    with open_file(backup) as store, roll_forward.open_log(member.directory(tmp_path / "data")) as log:
        result, _ = roll_forward.open_rolled(store, log, tmp_path)
    with result, open_file(member.backup(tmp_path / "last.db")) as last:
        assert list(result.records()) == list(last.records()) and result.file_size < 50_000


# --- the proof ---


def test_a_log_that_begins_after_the_backup_or_ends_before_it_proves_nothing(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    assert "the WAL does not start until entry 14" in refusal(backup, member.directory(tmp_path / "purged", first=14))
    assert "the WAL ends at entry 3" in refusal(backup, SmallMember().directory(tmp_path / "new cluster"))
    segment(tmp_path / "purged").unlink()
    assert refusal(backup, tmp_path / "purged") == "the WAL has no readable entries"


def test_the_terms_must_be_equal(tmp_path: Path) -> None:
    other = SmallMember()
    other.term = 3
    _, backup = backed_up(tmp_path, other)
    member, _ = backed_up(tmp_path, name="ours")
    assert "has term 2 in the WAL but term 3 in the backup" in refusal(backup, member.directory(tmp_path / "data"))


@pytest.mark.parametrize("first", [1, PURGED])
@pytest.mark.parametrize("is_compacted", [False, True])
def test_one_other_write_long_before_the_backup_is_found(tmp_path: Path, first: int, is_compacted: bool) -> None:
    members = SmallMember(), SmallMember()
    for number, member in enumerate(members):
        member.put("start", 3)
        member.ask(Put(b"name", b"%d" % number))
        member.put("same", 200)
        member.ask(*[Compaction(200)] * is_compacted)
    backup = members[0].backup(tmp_path / "backup.db")
    for number, member in enumerate(members):
        member.put("late", 1)
        member.directory(tmp_path / str(number), first=first)
    assert rolled(backup, tmp_path / "0", members[0]).writes == 1
    assert "history" in refusal(backup, tmp_path / "1")


def test_a_compacted_write_that_the_log_lacks_is_found(tmp_path: Path) -> None:
    members = SmallMember(), SmallMember()
    for member, body in zip(members, (Put(b"extra"), DeleteRange(b"nothing")), strict=True):
        member.ask(*[Put(b"beat")] * 3, body)
        member.put("same", 20)
        member.ask(Put(b"beat"), Compaction(20))
    why = refusal(members[0].backup(tmp_path / "backup.db"), members[1].directory(tmp_path / "data", first=PURGED))
    assert why.endswith("the WAL does not contain the write for revision 5")


def test_writes_that_repeat_are_no_proof(tmp_path: Path) -> None:
    member = SmallMember()
    member.put("start", 3)
    member.ask(*[Put(b"beat", b"1"), Put(b"beat", b"2")] * 10)
    backup = member.backup(tmp_path / "backup.db")
    member.ask(*[Put(b"beat", b"1"), Put(b"beat", b"2")] * 2)
    for first in (7, len(member.entries) - 4):
        assert "too little distinctive data" in refusal(backup, member.directory(tmp_path / str(first), first=first))
    assert rolled(backup, member.directory(tmp_path / "whole"), member).writes == 4


def test_a_log_of_a_member_that_the_cluster_never_had_is_refused(tmp_path: Path) -> None:
    _, backup = backed_up(tmp_path)
    (tmp_path / "other").mkdir()
    other, _ = backed_up(tmp_path / "other", SmallMember(first_id=9))
    assert "is not a member of the backed-up cluster" in refusal(
        backup, other.directory(tmp_path / "data", first=PURGED)
    )


def test_a_backup_that_was_compacted_at_its_own_revision_is_rolled_forward(tmp_path: Path) -> None:
    member = SmallMember()
    member.put("early", 10)
    member.ask(DeleteRange(b"early-4"), Compaction(12))
    backup = member.backup(tmp_path / "backup.db")
    member.put("late", 2)
    assert rolled(backup, member.directory(tmp_path / "data", first=PURGED), member).writes == 2


@pytest.mark.parametrize("first", [1, PURGED])
@pytest.mark.parametrize("shift", [-3, 3])
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_file_whose_index_belongs_to_another_revision_is_refused(
    tmp_path: Path, first: int, shift: int, is_compacted: bool
) -> None:
    """A moment of the archive has the index of the backup before it, and an older revision that of the backup after it."""

    def create(name: str) -> None:
        for key in (f"{name}-{number}".encode() for number in range(10)):
            member.ask(
                Txn((Compare(target=CompareTarget.MOD, key=key, mod_revision=0),), (Operation(put=Put(key, key)),))
            )

    member = SmallMember()
    create("early")
    meta = {schema.CONSISTENT_INDEX: schema.encode_u64(len(member.entries) + shift)}
    if is_compacted:
        meta[schema.SCHEDULED_COMPACT] = mvcc.encode_revision(mvcc.RevisionKey(member.state.revision, 0))
    moment = member.backup(tmp_path / "moment.db", meta=meta.items())
    create("late")
    refusal(moment, member.directory(tmp_path / "data", first=first))


@pytest.mark.parametrize("last", [Put(b"k", b"v"), LeaseGrant(60, 5)])
def test_an_entry_whose_index_etcd_3_5_has_stored_before_its_effect_is_applied(
    tmp_path: Path, last: requests.Message
) -> None:
    member = SmallMember("3.5.0")
    member.put("early", 5)
    backup = member.backup(
        tmp_path / "backup.db", meta=[(schema.CONSISTENT_INDEX, schema.encode_u64(len(member.entries) + 1))]
    )
    member.ask(last, Put(b"leased", lease=5))
    for first in (1, PURGED):
        assert (
            rolled(backup, member.directory(tmp_path / str(first), first=first), member).revision
            == member.state.revision
        )


@pytest.mark.parametrize("first", [1, PURGED])
def test_a_put_that_etcd_3_4_has_refused_before_the_backup_stays_refused(tmp_path: Path, first: int) -> None:
    """Its index is that of its last write, but it has the alarms of the moment of the backup."""
    member = SmallMember("3.4.0")
    member.put("early", 5)
    member.ask(NO_SPACE, Put(b"refused"), DeleteRange(b"early-1"), Put(b"refused"), SPACE)
    backup = member.backup(tmp_path / "backup.db")
    member.put("late", 2)
    assert rolled(backup, member.directory(tmp_path / "data", first=first), member).writes == 2


def test_a_lease_that_etcd_3_4_may_have_granted_after_a_put_is_not_guessed(tmp_path: Path) -> None:
    member = SmallMember("3.4.0")
    member.put("early", 5)
    member.ask(Put(b"refused", lease=5), LeaseGrant(60, 5))
    backup = member.backup(tmp_path / "backup.db")
    member.put("late", 2)
    assert "whether lease 5 still existed" in refusal(backup, member.directory(tmp_path / "purged", first=PURGED))
    assert rolled(backup, member.directory(tmp_path / "whole"), member).writes == 2


def test_a_backup_with_a_wrong_sha256_does_not_get_a_new_one(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    change(backup, b"early 3", b"EARLY 3")
    with pytest.raises(errors.TrailerMismatch):
        rolled(backup, member.directory(tmp_path / "data", first=9))


# --- witnesses ---


def twins(tmp_path: Path, value: bytes) -> tuple[Path, Path]:
    """A backup, and the directory of a cluster that differs only in a value from before its log."""
    members = SmallMember(), SmallMember()
    for member, own in zip(members, (b"the name of the first cluster", value), strict=True):
        member.ask(Put(b"name", own))
        member.put("same", 200)
    backup = members[0].backup(tmp_path / "backup.db")
    members[1].put("late", 2)
    return backup, members[1].directory(
        tmp_path / "data", first=PURGED, database=members[1].backup(tmp_path / "last.db")
    )


@pytest.mark.parametrize("value", [b"the name of the other cluster", b"short", bytes(range(128, 157))])
@pytest.mark.parametrize("zeroed", [0, 8192], ids=["whole", "without meta pages"])
def test_another_record_in_the_damaged_database_refutes_the_overlap(tmp_path: Path, value: bytes, zeroed: int) -> None:
    backup, directory = twins(tmp_path, value)
    with (directory / "member/snap/db").open("r+b") as file:
        file.write(bytes(zeroed))
    assert refusal(backup, directory).endswith("the member's database has a different record at revision 2")


@pytest.mark.parametrize(
    ("old", "new"),
    [(b"of the first", bytes(12)), (b"first", b"f\x9c\xfe\x03t"), (b"late 204", b"latE 204"), (b"same-7", b"sale-7")],
)
def test_a_damaged_record_is_no_evidence(tmp_path: Path, old: bytes, new: bytes) -> None:
    backup, directory = twins(tmp_path, b"the name of the first cluster")
    change(directory / "member/snap/db", old, new)
    assert rolled(backup, directory).writes == 2


@pytest.mark.parametrize("bumped", [0, 1], ids=["backup", "database"])
def test_a_database_without_a_revision_in_common_is_still_a_witness(tmp_path: Path, bumped: int) -> None:
    """Two clusters run the same script, one of them after a restore with a bump."""
    members = SmallMember(), SmallMember()
    members[bumped].state.revision = members[bumped].state.scheduled_compaction = Revision(1_000)
    for member in members:
        member.put("same", 10)
    backup = members[0].backup(tmp_path / "backup.db")
    members[1].put("late", 2)
    directory = members[1].directory(tmp_path / "data", first=PURGED, database=members[1].backup(tmp_path / "last.db"))
    assert "is inconsistent with the backup because it has revision" in refusal(backup, directory)


def test_another_record_in_the_archive_refutes_an_adopted_tail(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path, SmallMember(members=3))
    archive = [record._replace(item=record.item._replace(value=b"other")) for record in member.state.records()][-1:]
    directory = member.directory(tmp_path / "data", commit=len(member.entries) - 1)
    assert "the change archive has a different record at revision 21" in refusal(
        backup, directory, archive=archive, adopt_log=True
    )


def test_the_log_of_a_running_etcd_is_read_only_on_request(tmp_path: Path) -> None:
    member, backup = backed_up(tmp_path)
    directory = member.directory(tmp_path / "data", database=backup)
    with (directory / "member/snap/db").open("rb") as locked, open_file(backup) as store:
        fcntl.flock(locked, fcntl.LOCK_EX)
        with pytest.raises(errors.DirectoryInUse):
            roll_forward.open_log(directory)
        with roll_forward.open_log(directory, refuse_in_use=False) as log:
            segment(directory).write_bytes(b"")
            assert log.reaches(13) and roll_forward.plan(store, log).writes == 10


# --- a foreign database in a data directory ---


@pytest.mark.parametrize("first", [1, PURGED])
def test_a_directory_with_the_database_of_another_cluster_is_refused(tmp_path: Path, first: int) -> None:
    _, foreign = backed_up(tmp_path, name="foreign")
    member, own = backed_up(tmp_path)
    with open_directory(member.directory(tmp_path / "own", first=first, database=own)) as store:
        assert store.revision == 21
    mixed = member.directory(tmp_path / "mixed", first=first, database=foreign)
    with pytest.raises(errors.DirectoryInconsistent) as caught:
        open_directory(mixed)
    assert "was copied from another cluster" in caught.value.why
    with pytest.raises(errors.DirectoryInconsistent):
        check_store(mixed)
    with open_directory(mixed, database_alone=True) as store:
        assert store.revision == 11


def test_a_restored_database_does_not_continue_the_log_of_a_new_cluster(tmp_path: Path) -> None:
    old = SmallMember()
    old.put("foreign", 5)
    restored = old.backup(tmp_path / "restored.db", meta=[(schema.CONSISTENT_INDEX, schema.encode_u64(1))])
    member, _ = backed_up(tmp_path)
    with pytest.raises(errors.DirectoryInconsistent):
        open_directory(member.directory(tmp_path / "mixed", database=restored))
