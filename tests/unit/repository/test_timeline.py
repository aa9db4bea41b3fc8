"""The timeline where other commands meet the archive: sweeps, copies, clocks, keys, and hosts that took turns."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto.signing import SigningKey
from backstay.jobs.copy.run import copy_repository
from backstay.jobs.retention.sweep import sweep
from backstay.repository.archive.spans import archived_spans, gap_ends
from backstay.repository.archive.timeline import Timeline
from backstay.repository.points.choosing import choose, choose_newest
from backstay.repository.trust.changing import plan_revocation, put_trust
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.revocation import archive_loss, put_revocation
from backstay.telemetry import SilentProgress
from tests.support.archiving import Writing
from tests.support.backing_up import BEGIN, Cluster, Place, small_history
from tests.support.memory_store import MemoryStore

SECOND = int(BEGIN.timestamp())


def change(cluster: Cluster, writing: Writing, *seconds: int, key: SigningKey | None = None) -> str:
    """One revision, and a batch that notes it in these seconds after the beginning."""
    cluster.put(b"a", b"%d" % cluster.revision)
    return writing.cut(cluster, key=key, seconds=[(SECOND + second, cluster.revision) for second in seconds])


def newest_revision(place: Place) -> int:
    repository, points = place.repository(), place.catalogue().points
    state = choose_newest(repository, points).state
    return state.revision or Timeline(repository, points).facts(state.point).revision


def revoke(place: Place, since: dict[str, int]) -> TrustedWriter:
    repository = place.repository()
    writer = repository.trust.writer(place.writer.public)
    assert writer is not None
    revoked = plan_revocation(place.catalogue(), writer, since).writer
    put_revocation(repository, place.root, revoked, keeps_batches=not since, now=place.now, entropy=place.entropy)
    return revoked


def test_a_sweep_keeps_the_empty_batches_with_which_a_chain_begins() -> None:
    place, cluster = Place(), small_history()
    change(cluster, Writing(place, place.back_up(cluster)), 1)
    writing = Writing(place, place.back_up(cluster))
    writing.cut(cluster, seconds=[(SECOND + 901, cluster.revision)])
    change(cluster, writing, 902)
    place.now += timedelta(days=5)
    assert sweep(place.repository(), place.writer, clock=place.clock, allow_many=True).removed == 1
    assert newest_revision(place) == cluster.revision


def test_a_sweep_keeps_the_batches_if_the_backup_that_took_them_over_has_lost_a_file() -> None:
    place, cluster = Place(), small_history()
    name = change(cluster, Writing(place, place.back_up(cluster)), 1)
    point = place.back_up(cluster)
    change(cluster, Writing(place, point), 901)
    place.store.delete(next(name for name in point.new_runs if "/history/" in name))
    place.now += timedelta(days=5)
    sweep(place.repository(), place.writer, clock=place.clock, allow_many=True)
    assert place.store.list(name)


@pytest.mark.parametrize("offset", [timedelta(minutes=-15), timedelta(days=3)], ids=["behind", "late"])
def test_a_copy_after_many_backups_has_every_batch_whatever_the_clock_of_its_storage_shows(offset: timedelta) -> None:
    place, cluster = Place(), small_history()
    change(cluster, Writing(place, place.back_up(cluster)), 1)
    wanted = cluster.revision
    for _ in range(6):
        cluster.put(b"a", b"not archived")
        cluster.compact(cluster.revision)
        place.back_up(cluster)
    place.now, target = BEGIN + offset, MemoryStore(place.clock)
    copy_repository(place.repository(readable=False), target, progress=SilentProgress())
    place.store = target
    assert choose(place.repository(), place.catalogue().points, "2026-11-25T00:00:01").revision == wanted


def test_seconds_in_which_nobody_followed_are_a_gap_although_no_revision_is_missing() -> None:
    place, cluster = Place(), small_history()
    start, writing = cluster.revision, Writing(place, place.back_up(cluster))
    change(cluster, writing, 1, 2)
    cluster.put(b"b", b"while the follower was down")
    change(cluster, writing, 60, 61)
    repository, points = place.repository(), place.catalogue().points
    spans = archived_spans(Timeline(repository, points))
    rows = [(span.begin - BEGIN, span.end - BEGIN, span.start - start, span.last - start) for span in spans]
    assert rows == [(timedelta(0, 1), timedelta(0, 2), 0, 1), (timedelta(0, 60), timedelta(0, 61), 2, 3)]
    assert list(gap_ends(spans)) == [spans[1].begin, None]
    for wanted in ("2026-11-25T00:00:30", "30s"):
        with pytest.raises(errors.PointNotFound) as raised:
            choose(repository, points, wanted, now=BEGIN + timedelta(seconds=60))
        assert "2026-11-25T00:00:02Z, 2026-11-25T00:01:00Z" in raised.value.why
    assert choose(repository, points, "now", now=BEGIN + timedelta(hours=1)).revision == cluster.revision


def test_a_revocation_keeps_the_batches_before_it_and_refuses_those_of_a_thief() -> None:
    place, cluster = Place(), small_history()
    writing = Writing(place, place.back_up(cluster))
    change(cluster, writing, 1)
    honest = cluster.revision
    revoke(place, {})
    forged = change(cluster, writing, 2)
    revoke(place, {})
    state, problem = choose_newest(place.repository(), place.catalogue().points)
    assert state.revision == honest
    assert forged in str(problem)


def test_a_thief_cannot_replace_a_confirmed_batch_under_its_name() -> None:
    place, cluster = Place(), small_history()
    point, other = place.back_up(cluster), cluster.copy()
    name = change(cluster, Writing(place, point), 1)
    revoke(place, {})
    other.put(b"a", place.entropy(100_000))
    forged = Writing(place, point).cut(other)
    place.store.put(name, place.store.get(forged), create_only=False)
    place.store.delete(forged)
    assert newest_revision(place) == point.facts.revision


def test_a_batch_with_the_new_key_confirms_those_that_the_old_key_signed_after_the_revocation() -> None:
    place, cluster = Place(), small_history()
    writing, key = Writing(place, place.back_up(cluster)), SigningKey(bytes(32))
    revoked = revoke(place, {})
    put_trust(place.repository(), place.root, now=place.now, writers=(revoked, TrustedWriter(key.public, "new")))
    change(cluster, writing, 1)
    change(cluster, writing, 2, key=key)
    assert newest_revision(place) == cluster.revision


def test_a_revocation_from_an_earlier_backup_names_what_it_loses_and_ends_earlier_confirmations() -> None:
    place, cluster = Place(), small_history()
    first = place.back_up(cluster)
    change(cluster, Writing(place, first), 1, 2)
    cluster.put(b"a", b"not archived")
    second = place.back_up(cluster).manifest
    since = {second.lineage: second.sequence}
    narrower = plan_revocation(place.catalogue(), revoke(place, {}), since).writer
    (lost,) = archive_loss(place.repository(), place.catalogue(), narrower).spans
    assert (lost.begin - BEGIN, lost.end - BEGIN) == (timedelta(0, 1), timedelta(0, 2))
    assert not archive_loss(place.repository(readable=False), place.catalogue(), narrower).is_known
    revoke(place, since)
    assert newest_revision(place) == first.facts.revision


@pytest.mark.parametrize("is_restored", [False, True], ids=["same history", "restored meanwhile"])
def test_the_archive_of_one_host_is_newer_than_the_backup_of_another_only_if_it_continues_it(is_restored: bool) -> None:
    place, cluster = Place(), small_history()
    writing, restored = Writing(place, place.back_up(cluster)), cluster.copy()
    change(cluster, writing, 1)
    restored.put(b"a", b"another history")
    seen = restored if is_restored else cluster.copy()
    change(cluster, writing, 2)
    other = SigningKey(bytes(32))
    writers = (*place.repository().trust.writers, TrustedWriter(other.public, "other"))
    put_trust(place.repository(), place.root, now=place.now, writers=writers)
    place.writer, place.memory = other, None
    place.back_up(seen)
    assert newest_revision(place) == (seen.revision if is_restored else cluster.revision)


def test_the_history_after_a_restore_of_etcd_is_the_newest_although_the_clock_was_set_back() -> None:
    place, cluster = Place(), small_history()
    restored = cluster.copy()
    cluster.put(b"a", b"lost by the restore")
    change(cluster, Writing(place, place.back_up(cluster)), 1)
    place.now -= timedelta(days=1)
    place.back_up(restored)
    assert newest_revision(place) == restored.revision


def test_a_reader_without_a_key_sees_where_the_archive_ends_and_that_a_batch_is_missing(tmp_path: Path) -> None:
    place, cluster = Place(spill=tmp_path), small_history()
    writing = Writing(place, place.back_up(cluster))
    batches = [change(cluster, writing, second) for second in (1, 2, 3)]
    for lost, second in ((None, 3), (batches[1], 1)):
        if lost is not None:
            place.store.delete(lost)
        for readable in (True, False):
            end = Timeline(place.repository(readable=readable), place.catalogue().points).archive_end()
            assert (end.time, bool(end.problem)) == (BEGIN + timedelta(seconds=second), lost is not None)
