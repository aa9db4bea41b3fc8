"""`decide` on every state of one and three members, and on a sample of five. The model knows the truth."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from backstay.verdict import guard, membership, table, verdicts, writes
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.state import ClusterState, Data, Source
from backstay.verdict.table import Request, decide
from tests.support.cluster_model import (
    Backup,
    Condition,
    History,
    Host,
    Store,
    World,
    history_of,
    seen_by_hosts,
    seen_from,
    seen_with_votes,
)

MOST_STEPS = 6
SAMPLE_OF_FIVE = 150


def worlds(size: int) -> Iterator[World]:
    every = itertools.product(Condition, repeat=size)
    chosen = random.Random(size).sample(list(every), SAMPLE_OF_FIVE) if size == 5 else every
    for conditions, store, backup in itertools.product(chosen, Store, Backup):
        if set(conditions) != {Condition.SILENT}:
            yield World.of(conditions, store, backup)


def faults_of(world: World) -> Iterator[str]:
    """Everything that is checked in one world."""
    state = seen_by_hosts(world)
    yield from followed(world, state, Request())
    best = decide(state)
    for here in world.answering if world.backup is Backup.NONE else ():  # one host reads no backup for this
        yield from contradictions(world, best, here)
        if here.history and here.condition is not Condition.DIVERGED:  # a damaged value leaves no trace in a log
            yield from false_claims(world, here)


def followed(world: World, state: ClusterState, request: Request, steps: int = MOST_STEPS) -> Iterator[str]:
    """Do what the verdict says until it is "healthy". At a choice, follow each entry."""
    if not steps:
        yield "the advice does not end"
        return
    match verdict := decide(state, request):
        case verdicts.Repair(members):
            names = {member.name for member in members}
            yield from (
                f"{name} is started beside a cluster that lacks its writes" for name in names if is_ahead(world, name)
            )
            hosts = (replace(host, condition=Condition.SERVING) if host.name in names else host for host in world.hosts)
            world = replace(world, hosts=tuple(hosts))
            yield from followed(world, seen_by_hosts(world), Request(gone=request.gone), steps - 1)
        case verdicts.Start(missing):
            yield from (f"{one.name} answers, but is called missing" for one in missing if one.is_examined)
            gone = (*request.gone, *(member.name for member in missing))
            yield from followed(world, state, replace(request, gone=gone), steps - 1)
        case verdicts.NeedsKey():
            if is_plain(world):
                yield "a join needs a key"
            world = replace(world, backup=Backup.READABLE)
            yield from followed(world, seen_by_hosts(world), request, steps - 1)
        case verdicts.Choose(_, sources):
            if is_plain(world) and len(world.majority) < len(world.hosts):
                yield "a member cannot join a majority without a choice"
            for source in sources:
                yield from followed(world, state, replace(request, source=source), steps - 1)
        case verdicts.Join() | verdicts.Bootstrap():
            yield from carried_out(world, state, request, verdict, steps)
        case verdicts.Healthy():
            if len(world.majority) < len(world.hosts) > 1 or len({host.history for host in world.hosts}) > 1:
                yield "a cluster is called healthy, although its members differ or do not serve together"
            if world.has_lost_backup and not world.hosts[0].history and request.source is None:
                yield "an emptied cluster is called healthy"
        case verdicts.NoSource():
            yield from (f"{host.name} has data, but there is no source" for host in world.answering if host.keys)
        case _:
            yield f"{verdict} does not fit"


def carried_out(
    world: World, state: ClusterState, request: Request, verdict: verdicts.Join | verdicts.Bootstrap, steps: int
) -> Iterator[str]:
    if isinstance(verdict, verdicts.Join):
        kept, replaced, result = verdict.kept, verdict.joining, world.host_named(verdict.kept[0].name).history
        if len({world.host_named(member.name).history for member in kept}) > 1:
            yield "members with different data are kept"
        if replaced and world.host_named(kept[0].name).condition is Condition.ALONE:
            yield "others join a member that is listed at the default address"
    else:
        assert verdict.source is not None
        kept, replaced = (), tuple(member for member in state.members if member.is_examined)
        result = history_of(verdict.source, world)
        if is_plain(world) and len(world.majority) < len(world.hosts) and request.source is None:
            yield "a serving majority is stopped because of another member"
    needs_name = bool(members_to_confirm(state, replaced, kept))
    for host in (world.host_named(member.name) for member in replaced):
        is_excepted = not host.keys and (
            world.has_lost_backup or any(host.history[: len(one.history)] != one.history for one in world.answering)
        )
        if world.serves(host) and not (needs_name or is_excepted):
            yield f"{host.name} serves, and is replaced without a name"
        if not contains(result, host) and (request.source is None or (kept and not needs_name)):
            yield f"writes of {host.name} are given up, and nobody has said so"
    if request.source is None and world.has_lost_backup and not result:
        yield "an emptied cluster is kept, although the backup shows the loss"
    world = world.after(result, {member.name for member in (*kept, *replaced)})
    after = seen_by_hosts(world, reads_sources=False)
    if not isinstance(decide(after), verdicts.Healthy):
        yield "the next verdict is not healthy"


def contradictions(world: World, best: verdicts.Verdict, here: Host) -> Iterator[str]:
    """One host may know less than `--hosts`, but must not say the opposite."""
    state = seen_from(world, here)
    verdict = decide(state)
    if isinstance(best, verdicts.Healthy) and not isinstance(verdict, verdicts.Healthy):
        yield f"{here.name} finds a fault in a healthy cluster"
    verdict = verdict.otherwise if isinstance(verdict, verdicts.Start) and not world.serves(here) else verdict
    if isinstance(verdict, verdicts.Healthy) and not (len(world.hosts) == 1 or len(world.majority) == len(world.hosts)):
        yield f"{here.name} calls a cluster healthy whose members do not serve together"
    if isinstance(verdict, verdicts.Repair) and is_ahead(world, here.name):
        yield f"{here.name} is started beside a cluster that lacks its writes"
    if isinstance(verdict, verdicts.Join) and not contains(world.host_named(verdict.kept[0].name).history, here):
        yield f"{here.name} joins a cluster that lacks its writes"
    if isinstance(verdict, verdicts.Bootstrap) and is_plain(world):
        yield f"{here.name} would replace a serving majority"
    if world.majority and here not in world.majority and len({host.history for host in world.majority}) == 1:
        kept = tuple(state.member_on(host.name) for host in world.majority)
        if not contains(world.majority[0].history, here) and not members_to_confirm(state, state.members[:1], kept):
            yield f"--join on {here.name} gives up writes without a name"


def false_claims(world: World, founder: Host) -> Iterator[str]:
    """With votes by hand, and the data of `founder` as the source."""
    state, source = seen_with_votes(world, founder)
    verdict = decide(state, Request(source=source))
    verdict = verdict.otherwise if isinstance(verdict, verdicts.Start) else verdict
    assert isinstance(verdict, verdicts.Bootstrap)
    members = [host for host in world.answering if host.condition is not Condition.ALONE]
    lacking = [host for host in members if not contains(founder.history, host)]
    is_refused = verdict.newer is not None or bool(writes.with_other_history(state, source))
    if (
        verdict.newer is not None
        and verdict.newer.data is Data.WHOLE
        and not world.host_named(verdict.newer.name).history
    ):
        yield f"{founder.name} sends the person to an emptied member"
    if lacking and not is_refused and founder.condition is not Condition.ALONE:
        yield f"{founder.name} gives up the writes of {lacking[0].name} without a name"
    of_history = [host for host in members if host.history and founder.history[: len(host.history)] == host.history]
    if not writes.why_loss_unknown(state, source) and 2 * len({founder, *of_history}) <= len(world.hosts):
        yield f"{founder.name} says that nothing is lost, without the logs of a majority"


def contains(history: History, host: Host) -> bool:
    """Whether nothing of users is lost if `host` gets `history`."""
    return not host.keys or history[: len(host.history)] == host.history


def is_ahead(world: World, name: str) -> bool:
    return any(not contains(serving.history, world.host_named(name)) for serving in world.majority)


def is_plain(world: World) -> bool:
    """Whether a majority serves one history, which has the writes of all others and has no open break."""
    histories = {host.history for host in world.majority}
    if len(histories) != 1 or world.has_lost_backup or any(host.condition is Condition.ALONE for host in world.hosts):
        return False
    (served,) = histories
    return all(served[: len(host.history)] == host.history for host in world.answering)


@pytest.mark.parametrize("size", [1, 3, 5])
def test_the_verdict_ends_guards_and_tells_the_truth_in_every_state(size: int) -> None:
    faults = [f"{world}: {fault}" for world in worlds(size) for fault in faults_of(world)]
    assert not faults, f"{len(faults)} faults, such as:\n" + "\n".join(
        random.Random(0).sample(faults, min(15, len(faults)))
    )


def is_never_ahead(*_: object) -> bool:
    return False


def is_any_deletion_a_break(state: ClusterState, _: object) -> bool:
    return any(isinstance(one, Source) and one.state and one.state.is_before_loss for one in state.sources)


def have_equal_ids(one: membership.MemberState, other: membership.MemberState) -> bool:
    return {member.id for member in one.lists} == {member.id for member in other.lists}


S, D, A = Condition.SERVING, Condition.DAMAGED, Condition.ALONE
OLD_FAULTS: dict[str, tuple[World, list[tuple[object, str, Callable[..., object]]]]] = {
    "a member that is ahead joins two emptied ones": (
        World.of((S, S, Condition.AHEAD), Store.EMPTIED, Backup.NONE),
        [(table, "lacks_writes", is_never_ahead), (guard, "lacks_writes", is_never_ahead)],
    ),
    "an empty queue is outvoted by its past": (
        World.of((S, S, D), Store.DRAINED, Backup.NONE),
        [(table, "has_open_break", is_any_deletion_a_break)],
    ),
    "members with different hashes are healthy": (
        World.of((S, S, Condition.DIVERGED), Store.FILLED, Backup.NONE),
        [(table, "with_equal_data", lambda _, cluster: [cluster])],
    ),
    "three restores are one cluster": (
        World.of((A, A, A), Store.FILLED, Backup.NONE),
        [(membership, "serve_together", have_equal_ids)],
    ),
}


@pytest.mark.parametrize("fault", OLD_FAULTS)
def test_the_model_finds_a_fault_that_is_put_back(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world, changes = OLD_FAULTS[fault]
    assert not list(faults_of(world))
    for change in changes:
        monkeypatch.setattr(*change)
    assert list(faults_of(world))
