"""Cases that the model lacks: compactions, terms, files that cannot be read, missing hashes, and a learner's links."""

from array import array
from dataclasses import replace
from typing import Any

import pytest

from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint
from backstay.history.heads import KnownState
from backstay.recover.sources.inventory import describe
from backstay.repository.points.source import RecordIndex
from backstay.verdict import verdicts
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.sources import best_sources
from backstay.verdict.state import BlockedLink, ClusterState, Data, EntryId, RaftLog, Source
from backstay.verdict.table import Request, decide
from backstay.verdict.writes import why_loss_unknown
from tests.support.incidents.cluster_model import (
    DELETION,
    FULL,
    Backup,
    Condition,
    Store,
    World,
    fingerprint,
    seen_by_hosts,
    seen_from,
    seen_with_votes,
)

S = Condition.SERVING


def with_member(state: ClusterState, host: str, **changed: Any) -> ClusterState:
    members = (replace(member, **changed) if member.host == host else member for member in state.members)
    return replace(state, members=tuple(members))


def with_data(state: ClusterState, data: Fingerprint, *hosts: str) -> ClusterState:
    sources = (replace(one, state=KnownState(fingerprint=data)) if one.host in hosts else one for one in state.sources)
    return replace(state, sources=tuple(sources))


def compacted_without_old_keys() -> Fingerprint:
    """It may continue any of the model's histories, and nothing proves that."""
    data = fingerprint((*FULL, "e", DELETION, "new"))
    old = data.records
    assert old is not None
    records = RecordIndex(mains=old.mains[-1:], marks=old.marks[-1:], digests=old.digests[-1:], keys=old.keys[-1:])
    return replace(data, records=records, compact_revision=data.revision)


@pytest.mark.parametrize("with_hosts", [False, True])
@pytest.mark.parametrize(("term", "expected"), [(2, verdicts.Join), (3, verdicts.Choose)])
def test_a_later_term_shows_an_emptied_majority_that_has_counted_on_and_compacted(
    term: int, expected: type, with_hosts: bool
) -> None:
    world = World.of((S, S, Condition.STOPPED), Store.FILLED, Backup.NONE)
    state = seen_by_hosts(world) if with_hosts else seen_from(world, world.hosts[2])
    state = with_data(state, compacted_without_old_keys(), "cp1", "cp2")
    assert isinstance(decide(with_member(state, "cp3", log=RaftLog(EntryId(term, 9)), hash=None)), expected)


def test_a_member_that_cannot_be_read_does_not_join_an_emptied_first_member() -> None:
    world = World.of((S, Condition.DAMAGED, S), Store.FILLED, Backup.NONE)
    own, first, _ = seen_from(world, world.hosts[1]).members
    first = replace(first, lists=first.lists[:1], revision=1, log=RaftLog(EntryId(2, 4)), hash=None)
    state = ClusterState(members=(own, first))
    assert not isinstance(decide(state), verdicts.Join)
    assert members_to_confirm(state, [own], kept=(first,))


def test_a_named_directory_is_compared_with_the_log_of_a_member_that_has_compacted() -> None:
    state = seen_by_hosts(World.of((Condition.STALE, Condition.STOPPED, Condition.SILENT), Store.FILLED, Backup.NONE))
    state = with_data(state, compacted_without_old_keys(), "cp2")
    verdict = decide(state, Request(source=state.data_of(state.members[0])))
    assert isinstance(verdict, verdicts.Bootstrap) and verdict.newer is state.members[1]


@pytest.mark.parametrize(
    ("data", "has_joined", "expected"),
    [(Data.DAMAGED, False, "cp2"), (Data.DAMAGED, True, "cp3"), (Data.WHOLE, False, "cp3")],
)
def test_of_equal_logs_the_person_is_sent_to_the_one_that_can_be_used(
    data: Data, has_joined: bool, expected: str
) -> None:
    state = seen_by_hosts(World.of((Condition.STALE, Condition.STOPPED, Condition.STOPPED), Store.FILLED, Backup.NONE))
    log = RaftLog(EntryId(10, 93), has_its_end=True)
    state = with_member(state, "cp2", data=Data.DAMAGED, log=log._replace(lacks_preallocation=has_joined))
    state = with_member(state, "cp3", data=data, log=log)
    verdict = decide(state, Request(source=state.data_of(state.members[0])))
    assert verdict.newer.host == expected


@pytest.mark.parametrize("is_recovered", [False, True])
def test_a_vote_gives_up_writes_only_for_a_recovered_cluster(is_recovered: bool) -> None:
    world = World.of((S, S, Condition.AHEAD), Store.EMPTIED, Backup.NONE)
    state = with_member(seen_from(world, world.hosts[2]), "cp3", has_voted=True)
    if is_recovered:  # it keeps the id of the cluster
        state = with_member(state, "cp1", lists=tuple(replace(one, id=one.id + 70) for one in state.members[1].lists))
    assert bool(members_to_confirm(state, state.members[:1], kept=state.members[1:2])) is not is_recovered


@pytest.mark.parametrize(("third", "expected"), [(S, verdicts.Healthy), (Condition.DIVERGED, verdicts.Choose)])
def test_the_files_of_a_member_are_compared_if_it_gives_no_hash(third: Condition, expected: type) -> None:
    state = seen_by_hosts(World.of((S, S, third), Store.FILLED, Backup.NONE))
    assert isinstance(decide(with_member(state, "cp3", hash=None)), expected)


@pytest.mark.parametrize(
    ("store", "backup", "expected"),
    [(Store.DRAINED, Backup.NONE, verdicts.Join), (Store.EMPTIED, Backup.READABLE, verdicts.Bootstrap)],
)
def test_an_emptied_member_that_serves_alone_joins_a_majority_without_keys_unless_a_break_is_open(
    store: Store, backup: Backup, expected: type
) -> None:
    world = World.of((S, S, Condition.ALONE), store, backup)
    world = replace(world, hosts=(*world.hosts[:2], replace(world.hosts[2], history=())))
    assert isinstance(decide(seen_by_hosts(world)), expected)


@pytest.mark.parametrize(
    ("writes", "changed", "is_replaced"),
    [
        ((), {"log": RaftLog(EntryId(2, 9))}, True),
        ((), {"log": RaftLog(EntryId(2, 10))}, False),
        ((), {"log": RaftLog(EntryId(3, 8))}, False),
        (("only-here",), {"log": RaftLog(EntryId(2, 9))}, False),
        ((), {"is_set_aside": True}, True),
        (("only-here",), {"is_set_aside": True}, False),
        ((), {}, False),
    ],
)
def test_a_salvage_with_estimated_revisions_is_no_rival_of_a_member_with_its_whole_log(
    writes: tuple[str, ...], changed: dict[str, Any], is_replaced: bool
) -> None:
    state = seen_by_hosts(World.of((Condition.DAMAGED,) * 3, Store.FILLED, Backup.NONE))
    whole = Source(
        host="cp1",
        name="whole",
        state=KnownState(fingerprint=fingerprint(("a", "b", "c", "d"))),
        log=RaftLog(EntryId(2, 9)),
        is_own=True,
        is_complete=True,
    )
    estimated = KnownState(fingerprint=fingerprint(("a", "c", *writes)), is_partial=True)
    salvage = Source(host="cp2", name="salvage", state=estimated, is_own="log" in changed, **changed)
    state = with_member(state, "cp2", log=salvage.log or RaftLog())
    assert (best_sources(replace(state, sources=(whole, salvage))) == [whole]) is is_replaced


@pytest.mark.parametrize(("is_partial", "names"), [(False, ["recovered"]), (True, ["recovered", "old"])])
def test_the_directory_from_before_a_recovery_counts_again_if_only_a_salvage_is_left_of_its_result(
    is_partial: bool, names: list[str]
) -> None:
    state = seen_by_hosts(World.of((Condition.DAMAGED,), Store.FILLED, Backup.NONE))
    recoveries = (RecoveryRecord(member="a", source_revision=3, raised_to=4),)
    later = KnownState(fingerprint=replace(fingerprint(("a", "c", "d")), recoveries=recoveries), is_partial=is_partial)
    recovered = Source(host="cp1", name="recovered", state=later, is_own=True)
    old = Source(host="cp1", name="old", state=KnownState(fingerprint=fingerprint(("a", "b"))), is_set_aside=True)
    assert [source.name for source in best_sources(replace(state, sources=(recovered, old)))] == names


@pytest.mark.parametrize(("listed", "is_proven"), [(2, True), (1, False)], ids=["both", "after a removal"])
def test_the_log_of_one_of_two_voters_has_every_acknowledged_write(listed: int, is_proven: bool) -> None:
    world = World.of((Condition.STOPPED, Condition.SILENT), Store.FILLED, Backup.NONE)
    state, source = seen_with_votes(world, world.hosts[0])
    assert (why_loss_unknown(state, replace(source, members=source.members[:listed])) == "") is is_proven


def test_a_choice_counts_values_and_not_the_revisions_at_which_they_were_written() -> None:
    one, other = (
        Source.of_member(host, fingerprint(writes)) for host, writes in (("cp1", ("a", "b")), ("cp3", ("b", "c", "a")))
    )
    assert [describe(source, (one, other)).rpartition("; ")[2] for source in (one, other)] == [
        "none unique to this source",
        "1 unique to this source",
    ]
    one, other = replace(one, values=array("Q", [1, 2])), replace(other, values=array("Q", [1, 3, 4]))
    assert describe(one, (one, other)).endswith("; the other sources are missing 1 of them or have different values")
    assert describe(replace(one, values=array("Q", [1])), (other,)).endswith(
        "keys; all of them are also in the other sources"
    )


@pytest.mark.parametrize("reads_sources", [False, True])
@pytest.mark.parametrize(("origin", "target"), [("cp1", "cp3"), ("cp3", "cp1")])
def test_a_learner_behind_a_firewall_is_not_replaced(origin: str, target: str, reads_sources: bool) -> None:
    state = seen_by_hosts(World.of((S, S, Condition.LEARNER), Store.FILLED, Backup.NONE), reads_sources=reads_sources)
    state = with_member(state, origin, blocked_links=(BlockedLink(target, f"http://{target}:2380", "No route"),))
    assert decide(state) == verdicts.Reconnect((state.member_on("cp3"),))
