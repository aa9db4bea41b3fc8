"""`decide` on every state of one and three members, and on a sample of five. The model knows the truth."""

import itertools
import random
import sys
import typing
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import assert_never

import pytest

import backstay.verdict
from backstay.history.heads import KnownState
from backstay.verdict import guard, member_recovery, membership, table, verdicts, writes
from backstay.verdict.description import describe, describe_links
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.member_recovery import MemberRecovery, choose_member_recovery
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import ClusterState, Data, MemberState, Source
from backstay.verdict.table import Request, decide
from tests.support.harness.statement_coverage import StatementCoverage
from tests.support.incidents.cluster_model import (
    BEHIND_A_FIREWALL,
    COMMON,
    CONNECTED,
    OLD,
    RARE,
    WITHOUT_DATA,
    WITHOUT_DATABASE,
    Backup,
    Condition,
    History,
    Host,
    Store,
    World,
    fingerprint,
    history_of,
    seen_by_doctor,
    seen_by_hosts,
    seen_from,
    seen_with_votes,
)

MOST_STEPS = 8
SAMPLE_OF_FIVE = 150
HAVE_ONE_MORE_WRITE = (Condition.AHEAD, Condition.UNMARKED)
INCOMPARABLE = (
    *((rare, Condition.DIVERGED) for rare in (Condition.COMPACTED, Condition.SALVAGED, Condition.UNREADABLE)),
    (Condition.UNREADABLE, Condition.ALONE),
    (Condition.SUCCEEDED, Condition.STALE),  # cannot happen: the stale member would have the later term
)
"""Only the records of both sides show a damaged value. And the ends of two clusters' logs cannot be compared."""
SOLITARY = (Condition.ALONE, Condition.FOUNDED_ALONE)
COMMON_BACKUPS = (Backup.NONE, Backup.READABLE, Backup.LOCKED)
RARE_SETTINGS = (
    (Store.FILLED, Backup.NONE),
    (Store.FILLED, Backup.LOCKED),
    (Store.EMPTIED, Backup.READABLE),
    (Store.DRAINED, Backup.NONE),
)


def worlds(size: int) -> Iterator[World]:
    """With the common conditions."""
    every = itertools.product(COMMON, repeat=size)
    chosen = random.Random(size).sample(list(every), SAMPLE_OF_FIVE) if size == 5 else every
    for conditions, store, backup in itertools.product(chosen, Store, COMMON_BACKUPS):
        if set(conditions) != {Condition.SILENT}:
            yield World.of(conditions, store, backup)


def rare_worlds() -> Iterator[World]:
    """One rare condition on one to three members, beside any common ones; the rare backups; and two and four members."""
    for rare, count in itertools.product(RARE, (1, 2, 3)):
        is_possible = count == 1 or rare in (*BEHIND_A_FIREWALL, Condition.NEVER_RAN, Condition.SALVAGED)
        beside = [one for one in COMMON if (rare, one) not in INCOMPARABLE]
        for others in itertools.combinations_with_replacement(beside, 3 - count) if is_possible else ():
            conditions = (*others[:1], *[rare] * count, *others[1:])
            for store, backup in RARE_SETTINGS:
                yield World.of(conditions, store, backup)
    for conditions in itertools.combinations_with_replacement(COMMON, 3):
        for store, backup in itertools.product(Store, (one for one in Backup if one not in COMMON_BACKUPS)):
            if set(conditions) != {Condition.SILENT}:
                yield World.of(conditions, store, backup)
    for size in (2, 4):
        for conditions in itertools.combinations_with_replacement(COMMON, size):
            if set(conditions) != {Condition.SILENT}:
                yield World.of(conditions, Store.FILLED, Backup.NONE)


def faults_of(world: World) -> Iterator[str]:
    """Everything that is checked in one world."""
    state = seen_by_hosts(world)
    yield from followed(world, state, Request())
    best = decide(state)
    if (
        world.backup is Backup.READABLE
        and world.has_lost_backup
        and not world.answering[0].history
        and isinstance(decide(seen_by_hosts(world, reads_sources=False)), verdicts.Healthy)
    ):
        yield "doctor overlooks the break that a host has found"
    if world.backup is not Backup.NONE:  # the poorer observers read no backup
        return
    if type(decide(seen_by_hosts(world, has_hashes=False))) is not type(best):
        yield "without hashes, the files give another verdict"
    yield from contradictions_of_doctor(world, best)
    for here in (host for host in world.answering if host.condition is not Condition.STRANGER):
        yield from contradictions(world, best, here)
        yield from wrong_member_recovery(world, here)
        if here.history and here.condition is not Condition.DIVERGED:  # a damaged value leaves no trace in a log
            yield from false_claims(world, here)
            yield from false_claims_of_backup(world, here)


def followed(world: World, state: ClusterState, request: Request, steps: int = MOST_STEPS) -> Iterator[str]:
    """Do what the verdict says until it is "healthy". At a choice, follow each entry."""

    def go_on(later: World) -> Iterator[str]:
        return followed(later, seen_by_hosts(later), Request(gone=request.gone), steps - 1)

    def unless_all(members: verdicts.Members, *conditions: Condition) -> Iterator[str]:
        wrong = (member for member in members if world.host_named(member.name).condition not in conditions)
        return (f"{member.name} is named without a reason: {describe(verdict)}" for member in wrong)

    if not steps:
        yield "the advice does not end"
        return
    verdict = decide(state, request)
    if not describe(verdict):
        yield "the verdict has no words"
    match verdict:
        case verdicts.Finish(members):
            yield from unless_all(members, Condition.RECOVERING, Condition.JOINING)
            yield from go_on(world.changed(names(members), Condition.STOPPED))
        case verdicts.Repair(members):
            ahead = (name for name in names(members) if is_ahead(world, name))
            yield from (f"{name} is started beside a cluster that lacks its writes" for name in ahead)
            yield from go_on(world.changed(names(members), Condition.SERVING))
        case verdicts.Reconnect(members):
            yield from unless_all(members, *BEHIND_A_FIREWALL, *CONNECTED)
            if not world.reconnected().majority or world.reconnected() == world:
                yield "the network is blamed, but opening it does not help"
            if any(host.condition is Condition.CUT_OFF for host in world.hosts) and not describe_links(state.members):
                yield "no blocked link is named"
            yield from go_on(world.reconnected())
        case verdicts.Refusing(members):
            yield from unless_all(members, Condition.ALARMED)
            yield from go_on(world.changed(names(members), Condition.SERVING))
        case verdicts.Stranger():
            strangers = [host.name for host in world.hosts if host.condition is Condition.STRANGER]
            if not strangers:
                yield "a member is called a stranger"
            elif len(strangers) < len(world.answering):  # the person corrects --hosts
                yield from go_on(world.changed(strangers, Condition.SILENT))
        case verdicts.Start(missing):
            yield from (f"{one.name} answers, but is called missing" for one in missing if one.is_examined)
            yield from followed(world, state, replace(request, gone=(*request.gone, *names(missing))), steps - 1)
        case verdicts.NeedsKey():
            if is_plain(world):
                yield "a join needs a key"
            yield from go_on(replace(world, backup=Backup.READABLE))
        case verdicts.Choose(_, sources):
            if is_plain(world) and len(world.majority) < len(world.hosts):
                yield "a member cannot join a majority without a choice"
            for source in sources:
                if source.state is None:
                    yield from go_on(replace(world, backup=Backup.READABLE))
                    continue
                yield from false_labels(world, state, source)
                yield from followed(world, state, replace(request, source=source), steps - 1)
        case verdicts.Join() | verdicts.Bootstrap():
            yield from carried_out(world, state, request, verdict, steps)
        case verdicts.Healthy():
            if len(world.majority) < len(world.voters) > 1 or len({host.history for host in world.voters}) > 1:
                yield "a cluster is called healthy, although its members differ or do not serve together"
            if (
                any(host.condition in (Condition.ALARMED, Condition.HALF_CUT) for host in world.hosts)
                and not request.source
            ):
                yield "a cluster with an alarm or a blocked link is called healthy"
            if world.has_lost_backup and not world.hosts[0].history and request.source is None:
                yield "an emptied cluster is called healthy"
        case verdicts.NoSource():
            yield from (f"{host.name} has data, but there is no source" for host in world.answering if host.keys)
        case _:
            assert_never(verdict)


def false_labels(world: World, state: ClusterState, source: Source) -> Iterator[str]:
    """An entry of a choice names the members that have its data, and has a command."""
    holders, history = names(membership.members_with(state, source)), history_of(source, world)
    yield from (f"{name} is said to have other data" for name in holders if world.host_named(name).history != history)
    if source.is_own and world.host_named(source.host) in world.majority:
        alike = (host.name for host in world.majority if host.history == history)
        yield from (f"{name} is not named beside its data" for name in alike if name not in holders)
    if source.host not in source.options.on(source.host) or SourceOptions().typed:
        yield "an entry has no command"


def carried_out(
    world: World, state: ClusterState, request: Request, verdict: verdicts.Join | verdicts.Bootstrap, steps: int
) -> Iterator[str]:
    if isinstance(verdict, verdicts.Join):
        kept, replaced, result = verdict.kept, verdict.joining, world.host_named(verdict.kept[0].name).history
        removed = names(verdict.gone)
        if len({world.host_named(member.name).history for member in kept}) > 1:
            yield "members with different data are kept"
        if replaced and world.host_named(kept[0].name).condition is Condition.ALONE:
            yield "others join a member that is listed at the default address"
    else:
        assert verdict.source is not None
        kept, replaced = (), tuple(member for member in state.members if member.is_examined)
        result, removed = history_of(verdict.source, world), names(set(state.members).difference(replaced))
        if is_plain(world) and len(world.majority) < len(world.hosts) and request.source is None:
            yield "a serving majority is stopped because of another member"
        yield from wrong_order(world, replaced)
    needs_name = bool(members_to_confirm(state, replaced, kept))
    for host in (world.host_named(member.name) for member in replaced):
        is_excepted = not host.keys and (
            world.has_lost_backup
            or (host.condition is Condition.FOUNDED_ALONE and world.backup is not Backup.NONE)
            or any(host.history[: len(one.history)] != one.history for one in world.answering)
        )
        if world.serves(host) and not (needs_name or is_excepted):
            yield f"{host.name} serves, and is replaced without a name"
        if not contains(result, host) and (request.source is None or (kept and not needs_name)):
            yield f"writes of {host.name} are given up, and nobody has said so"
        if request.source is None and is_only_cut_off(world, host):
            yield f"{host.name} runs with sound data, and is replaced because of the network"
    if request.source is None and world.has_lost_backup and not result:
        yield "an emptied cluster is kept, although the backup shows the loss"
    alone = [name for name in names(kept) if world.host_named(name).condition in SOLITARY]  # now it has members
    world = world.after(result, [*names(replaced), *alone], removed)
    after = seen_by_hosts(world, reads_sources=False)
    if not isinstance(decide(after), verdicts.Healthy | verdicts.Refusing | verdicts.Reconnect):
        yield "the next verdict wants other data again"
    yield from followed(world, after, Request(), steps - 1)


def wrong_order(world: World, stopped: verdicts.Members) -> Iterator[str]:
    """No emptied member may run once the last member with data has stopped."""
    groups = [[world.host_named(name) for name in names(group)] for group in guard.stop_order(stopped)]
    if sum(map(len, groups)) != len(stopped):
        yield "a member is not stopped"
    if any(host.history for group in groups for host in group):
        early = (host for host in groups[-1] if host.condition in WITHOUT_DATA)
        yield from (f"{host.name} has no data, and is among the last to stop" for host in early)


def contradictions_of_doctor(world: World, best: verdicts.Verdict) -> Iterator[str]:
    """`doctor --hosts` reads no sources, and knows the stopped members only by their logs."""
    verdict = decide(state := seen_by_hosts(world, reads_sources=False))
    if isinstance(best, verdicts.Reconnect) and not isinstance(verdict, verdicts.Reconnect):
        yield "doctor overlooks the network"
    if isinstance(best, verdicts.Healthy) and not isinstance(verdict, verdicts.Healthy):
        yield "doctor finds a fault in a healthy cluster"
    if isinstance(verdict, verdicts.Join) and world.store is not Store.EMPTIED:  # a new log may be the longer one
        ahead = (one for one in verdict.joining if world.host_named(one.name).condition in HAVE_ONE_MORE_WRITE)
        yield from (f"{one.name} joins, although its log is longer" for one in ahead if is_ahead(world, one.name))
    if isinstance(verdict, verdicts.Bootstrap) and writes.is_best_source(verdict.founder, state.members):
        founder = world.host_named(verdict.founder.name)
        damaged = (host for host in world.answering if host.condition in WITHOUT_DATABASE)
        if founder.history and any(len(host.history) > len(founder.history) for host in damaged):
            yield f"{founder.name} is called the best source, although a damaged member has a longer log"


def contradictions(world: World, best: verdicts.Verdict, here: Host) -> Iterator[str]:
    """One host may know less than `--hosts`, but must not say the opposite."""
    state = seen_from(world, here)
    verdict = decide(state)
    if isinstance(best, verdicts.Healthy) and not isinstance(
        decide(seen_from(world, here, has_lists=False)), verdicts.Healthy
    ):
        yield f"{here.name} needs a password to find a cluster healthy"
    if isinstance(best, verdicts.Healthy) and not isinstance(verdict, verdicts.Healthy):
        yield f"{here.name} finds a fault in a healthy cluster"
    verdict = verdict.otherwise if isinstance(verdict, verdicts.Start) and not world.serves(here) else verdict
    if isinstance(verdict, verdicts.Healthy) and not (
        len(world.hosts) == 1 or len(world.majority) == len(world.voters)
    ):
        yield f"{here.name} calls a cluster healthy whose members do not serve together"
    if isinstance(verdict, verdicts.Repair) and is_ahead(world, here.name):
        yield f"{here.name} is started beside a cluster that lacks its writes"
    if isinstance(verdict, verdicts.Join) and not contains(world.host_named(verdict.kept[0].name).history, here):
        yield f"{here.name} joins a cluster that lacks its writes"
    if isinstance(verdict, verdicts.Join) and verdict.joining and is_only_cut_off(world, here):
        yield f"{here.name} joins because of the network"
    if (rival := writes.serving_rival(state, state.members[0])) is not None:
        if not world.serves(world.host_named(rival.name)) or rival.name == here.name:
            yield f"{here.name} is offered a cluster that does not serve"
        if writes.have_data((rival,)) != bool(world.host_named(rival.name).history):
            yield f"{here.name} mistakes the data of {rival.name}"
    if isinstance(verdict, verdicts.Bootstrap) and is_plain(world):
        yield f"{here.name} would replace a serving majority"
    if world.majority and here not in world.majority and len({host.history for host in world.majority}) == 1:
        kept = tuple(state.member_on(host.name) for host in world.majority)
        if not contains(world.majority[0].history, here) and not members_to_confirm(state, state.members[:1], kept):
            yield f"--join on {here.name} gives up writes without a name"


def wrong_member_recovery(world: World, here: Host) -> Iterator[str]:
    """What doctor says about the other members, when it tells `here` how to get data again, must be true."""
    others = [host for host in world.hosts if host is not here]
    serving = [host for host in others if world.serves(host)]
    way, member = choose_member_recovery(seen_by_doctor(world, here), [host.name for host in others])
    named = world.host_named(member.name)
    match way:
        case MemberRecovery.CHOOSE_SIDE:
            is_true = named in serving and not {named, here} <= set(world.majority)
        case MemberRecovery.REVERT_CLUSTER:
            is_true = here in world.majority and bool(others)
        case MemberRecovery.REPLACE_EMPTIED_MEMBERS:
            is_true = bool(serving) and not any(host.history for host in serving)
        case MemberRecovery.RESTORE_ONLY_MEMBER:
            is_true = not others
        case MemberRecovery.JOIN_AFTER_ELECTION:
            has_majority = 2 * sum(host.is_voter for host in others) > len(world.voters)
            is_true = has_majority and not serving and all(world.runs(host) and host.history for host in others)
        case MemberRecovery.CONTINUE_ON_OTHER:
            is_true = others == [named] and not serving and world.runs(named) and bool(named.history)
        case MemberRecovery.FIND_OTHERS:
            is_true = bool(others) and not serving
        case _:
            assert_never(way)
    if not is_true:
        yield f"{here.name} is told {way.name} with {named.name}"


def false_claims(world: World, founder: Host) -> Iterator[str]:
    """With votes by hand, and the data of `founder` as the source."""
    state, source = seen_with_votes(world, founder)
    verdict = decide(state, Request(source=source))
    verdict = verdicts.if_missing_are_gone(verdict)
    assert isinstance(verdict, verdicts.Bootstrap)
    members = [host for host in world.answering if host.condition not in (Condition.ALONE, Condition.STRANGER)]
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
    majorities = itertools.combinations(world.voters, len(world.voters) // 2 + 1)
    is_unproven = any({founder, *of_history}.isdisjoint(majority) for majority in majorities)
    if not writes.why_loss_unknown(state, source) and is_unproven:
        yield f"{founder.name} says that nothing is lost, although a majority may have written without the compared logs"


def false_claims_of_backup(world: World, founder: Host) -> Iterator[str]:
    """With votes by hand, and a backup as the source that nobody has named."""
    state, own = seen_with_votes(world, founder)
    backup = replace(own, state=KnownState(fingerprint=fingerprint(OLD)), log=None, agreeing=(), disagreeing=())
    verdict = verdicts.if_missing_are_gone(decide(state, Request(source=backup, is_named=False)))
    assert isinstance(verdict, verdicts.Bootstrap)
    provable = (host for host in world.answering if host.condition not in (Condition.STRANGER, Condition.SALVAGED))
    longest = max((host.history for host in provable), key=len, default=())
    if verdict.newer is None and len(longest) > max(len(founder.history), len(OLD)) and world.store is Store.FILLED:
        yield f"{founder.name} restores a backup, although another host has later writes"


def names(members: Iterable[MemberState]) -> list[str]:
    return [member.name for member in members]


def is_only_cut_off(world: World, host: Host) -> bool:
    """Whether `host` would serve in a sound majority, if the firewall were opened."""
    opened = world.reconnected()
    return host.condition in (Condition.CUT_OFF, Condition.ISOLATED) and is_plain(opened)


def contains(history: History, host: Host) -> bool:
    """Whether nothing of users is lost if `host` gets `history`."""
    return not host.keys or history[: len(host.history)] == host.history


def is_ahead(world: World, name: str) -> bool:
    return any(not contains(serving.history, world.host_named(name)) for serving in world.majority)


def is_plain(world: World) -> bool:
    """Whether a majority serves one history, which has the writes of all others and has no open break."""
    histories = {host.history for host in world.majority}
    if len(histories) != 1 or world.has_lost_backup or any(host.condition in SOLITARY for host in world.hosts):
        return False
    (served,) = histories
    return all(served[: len(host.history)] == host.history for host in world.answering)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3, 5])
def test_the_verdict_ends_guards_and_tells_the_truth_in_every_state(size: int) -> None:
    faults = [f"{world}: {fault}" for world in worlds(size) for fault in faults_of(world)]
    assert not faults, f"{len(faults)} faults, such as:\n" + "\n".join(
        random.Random(0).sample(faults, min(15, len(faults)))
    )


@pytest.mark.extended
@pytest.mark.slow
def test_the_verdict_holds_under_rarer_conditions() -> None:
    faults = [f"{world}: {fault}" for world in rare_worlds() for fault in faults_of(world)]
    assert not faults, f"{len(faults)} faults, such as:\n" + "\n".join(faults[:: 1 + len(faults) // 25])


@pytest.mark.extended
@pytest.mark.slow
def test_the_model_produces_every_verdict_and_runs_every_statement(monkeypatch: pytest.MonkeyPatch) -> None:
    unseen = {*typing.get_args(verdicts.SettledVerdict.__value__), verdicts.Start}
    everything = [*rare_worlds(), *worlds(1)]
    random.Random(0).shuffle(everything)

    def noted(state: ClusterState, request: Request = table.NO_REQUEST) -> verdicts.Verdict:
        unseen.discard(type(result := table.decide(state, request)))
        return result

    monkeypatch.setattr(sys.modules[__name__], "decide", noted)

    with StatementCoverage(backstay.verdict) as coverage:
        for world in itertools.takewhile(lambda _: unseen or coverage.missing, everything):
            list(faults_of(world))
    assert (unseen, coverage.missing) == (set(), [])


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
    "a firewall leads to a join": (
        World.of((S, S, Condition.CUT_OFF), Store.FILLED, Backup.NONE),
        [(table, "cut_off_members", lambda *_: ())],
    ),
    "the last write of a crashed member does not count": (
        World.of((S, S, Condition.UNMARKED), Store.FILLED, Backup.NONE),
        [(writes, "is_tail_overruled", lambda *_: True)],
    ),
    "all members stop at once": (
        World.of((Condition.EMPTIED, Condition.EMPTIED, S), Store.FILLED, Backup.NONE),
        [(guard, "lacks_data", lambda _: False)],
    ),
    "a member is sent to join others that have no data": (
        World.of((D, Condition.CUT_OFF, Condition.CUT_OFF), Store.EMPTIED, Backup.NONE),
        [(member_recovery, "have_data", lambda _: True)],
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
