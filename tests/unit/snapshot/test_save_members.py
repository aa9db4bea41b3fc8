"""HashKV of a saved file against the members: equal, different, lagging, compacted since, and remembered hashes."""

import sys
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.errors.findings import Severity
from backstay.etcd.messages.results import HashKV
from backstay.formats.bbolt import open_database
from backstay.snapshot.inspect import inspect_database
from backstay.snapshot.save import SaveReport, Verdict, save, saved_without_name
from backstay.snapshot.save.hash_check import HashSource, answers_only_of
from backstay.telemetry import SilentProgress
from backstay.text.values import Revision
from tests.support.backups.snapshot_saves import OTHER_ID, SteppingClock, answering, content_of, source_of

CONTENT = content_of("3.7.3")
INSPECTION = inspect_database(open_database(CONTENT))
REVISION, COMPACTED = INSPECTION.current_revision, INSPECTION.compact_revision


def saved(
    place: Path, *, own: HashSource | None = None, others: tuple[HashSource, ...] = (), etcd_version: str = "3.7.3"
) -> SaveReport:
    source = source_of(CONTENT, own=own, others=others, etcd_version=etcd_version)
    return save(place / "saved.db", source, clock=SteppingClock())


def test_members_with_the_same_keys_are_named_as_the_same(tmp_path: Path) -> None:
    report = saved(tmp_path, others=(answering(CONTENT, member_id=OTHER_ID),))
    assert [each.verdict for each in report.comparisons] == [Verdict.SAME, Verdict.SAME]
    assert report.hash_kv is not None
    assert report.comparisons[0].hash == report.hash_kv.hash
    assert not [each for each in report.findings if each.severity is Severity.WARNING]


def test_the_copied_member_does_not_answer_for_another_that_publishes_the_same_address(tmp_path: Path) -> None:
    """Every host can advertise `http://localhost:2379`."""
    own = answering(CONTENT)

    def ask(revision: Revision) -> HashKV:
        return replace(own.ask(revision), member_id=own.member_id)

    other = HashSource("http://localhost:2379", OTHER_ID, answers_only_of(OTHER_ID, ask))
    report = saved(tmp_path, own=replace(own, ask=answers_only_of(own.member_id, ask)), others=(other,))
    assert [each.verdict for each in report.comparisons] == [Verdict.SAME, Verdict.NOT_COMPARED]
    assert "member a1 responded" in report.comparisons[1].why


def test_a_member_that_does_not_confirm_its_own_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(BackstayError) as caught:
        saved(tmp_path, own=answering(CONTENT, offset=1))
    assert isinstance(caught.value, errors.SnapshotInvalid)
    assert str(REVISION) in caught.value.why
    assert list(tmp_path.iterdir()) == []


def test_a_diverged_member_is_named_and_nothing_is_kept(tmp_path: Path) -> None:
    odd = answering(CONTENT, member_id=OTHER_ID, offset=1)
    with pytest.raises(BackstayError) as caught:
        saved(tmp_path, others=(odd,))
    assert isinstance(caught.value, errors.MembersDisagree)
    assert odd.endpoint in caught.value.where
    assert "--skip-other-members" in caught.value.next_step
    assert list(tmp_path.iterdir()) == []


def test_a_large_backup_does_not_stall_its_member_and_still_finds_a_diverged_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd answers no write while it computes HashKV."""
    monkeypatch.setattr(sys.modules[save.__module__], "_QUICKLY_HASHED_BYTES", len(CONTENT) // 2)
    ask = mock.Mock(wraps=answering(CONTENT).ask)
    own = replace(answering(CONTENT), ask=ask)

    def back_up(offset: int) -> SaveReport:
        source = source_of(CONTENT, own=own, others=(answering(CONTENT, member_id=OTHER_ID, offset=offset),))
        with saved_without_name(
            tmp_path, source, disk=LocalDisk(), clock=SteppingClock(), progress=SilentProgress()
        ) as report:
            return report

    assert [(each.member_id, each.verdict) for each in back_up(0).comparisons] == [(OTHER_ID, Verdict.SAME)]
    with pytest.raises(errors.MembersDisagree):
        back_up(1)
    assert not ask.called
    saved(tmp_path, own=own)
    assert ask.called


@pytest.mark.parametrize("ahead", [1, 2, REVISION - COMPACTED])
def test_a_member_that_has_compacted_since_is_compared_at_its_compact_revision(ahead: int, tmp_path: Path) -> None:
    later = answering(CONTENT, member_id=OTHER_ID, compact_revision=Revision(COMPACTED + ahead))
    report = saved(tmp_path, others=(later,))
    assert report.comparisons[1].verdict is Verdict.SAME
    assert report.comparisons[1].compact_revision == COMPACTED + ahead


def test_a_member_that_has_compacted_beyond_the_file_cannot_be_compared(tmp_path: Path) -> None:
    def compacted(revision: Revision) -> HashKV:
        raise errors.RevisionCompacted("compacted", why="mvcc: required revision has been compacted")

    report = saved(tmp_path, own=replace(answering(CONTENT), ask=compacted))
    assert report.comparisons[0].verdict is Verdict.NOT_COMPARED
    assert [each.code for each in report.findings if each.severity is Severity.WARNING] == ["hashkv-not-compared"]


def test_a_member_that_lags_is_waited_for(tmp_path: Path) -> None:
    honest = answering(CONTENT, member_id=OTHER_ID)
    asked = []

    def late(revision: Revision) -> HashKV:
        asked.append(revision)
        if len(asked) < 5:
            raise errors.RevisionFuture("future")
        return honest.ask(revision)

    report = saved(tmp_path, others=(replace(honest, ask=late),))
    assert report.comparisons[1].verdict is Verdict.SAME


def test_a_member_that_never_catches_up_is_a_note(tmp_path: Path) -> None:
    def behind(revision: Revision) -> HashKV:
        raise errors.RevisionFuture("future", why="mvcc: required revision is a future revision")

    report = saved(tmp_path, others=(replace(answering(CONTENT, member_id=OTHER_ID), ask=behind),))
    assert report.comparisons[1].verdict is Verdict.NOT_COMPARED
    assert "member-not-compared" in [each.code for each in report.findings if each.severity is Severity.NOTE]


def remembering(newest: Revision) -> HashSource:
    """A member that answers from its memory of a compaction, and whose newest revision is `newest`."""
    honest = answering(CONTENT)

    def ask(revision: Revision) -> HashKV:
        if revision:
            return HashKV(12345, Revision(COMPACTED - 1), revision, revision)
        return replace(honest.ask(REVISION), revision=newest)

    return replace(honest, ask=ask)


def test_a_remembered_hash_is_passed_over_for_the_newest(tmp_path: Path) -> None:
    assert saved(tmp_path, own=remembering(REVISION)).comparisons[0].verdict is Verdict.SAME


def test_a_remembered_hash_alone_is_never_called_a_difference(tmp_path: Path) -> None:
    report = saved(tmp_path, own=remembering(Revision(REVISION + 1)))
    assert report.comparisons[0].verdict is Verdict.NOT_COMPARED
    assert str(COMPACTED - 1) in report.comparisons[0].why


@pytest.mark.parametrize(
    ("version", "is_suspect"), [("3.5.0", True), ("3.5.2", True), ("3.5.3", False), ("3.6.0", False)]
)
def test_a_release_that_can_lose_writes_is_warned_of(version: str, is_suspect: bool, tmp_path: Path) -> None:
    report = saved(tmp_path, etcd_version=version)
    warnings = [each.code for each in report.findings if each.severity is Severity.WARNING]
    assert warnings == (["member-release-suspect"] if is_suspect else [])
