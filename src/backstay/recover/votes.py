"""Reads the hosts' votes on which host creates the recovered cluster. This host's vote comes from its journals. The
other hosts' votes come from the summary lines that `recover` printed on those hosts.

The `first_member` module compares the votes. A host writes its vote to its standby journal before printing the summary
line, so the vote survives a crash or a reboot.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.errors.suggest import OWN, fragment, suggest
from backstay.host import Host
from backstay.host.control_plane import ETCD
from backstay.recover import journal_lines
from backstay.recover.bootstrap.old_cluster import PresentStore, stored
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import NEVER, Vote, Voter, bound_to
from backstay.recover.host.plan import ID_FORMAT
from backstay.recover.states import (
    ON_STANDBY,
    State,
    Task,
    state_of,
    task_of,
)
from backstay.runtime.clock import Clock


def voter_of(host: Host, name: str, data_directory: Path | None = None) -> Voter:
    """Read from this host's recovery journals when the member `name` last voted, and for which host. The vote selects
    the host that creates the recovered cluster.

    `data_directory` selects the member if the host has several etcd instances. Raises `FormatInvalid` if a journal
    cannot be parsed.
    """
    voter = Voter(name)
    for path in journal_lines.paths(host.path(journal_lines.DIRECTORY)):
        try:
            lines = journal_lines.read(path)
            if data_directory is None or lines[0]["plan"]["data_directory"] == str(data_directory):
                voter = _after(voter, lines)
        except journal_lines.MALFORMED as problem:
            raise journal_lines.unreadable(path, problem) from problem
    return voter


@dataclass(frozen=True, slots=True)
class Answers:
    """The information that can cancel this host's vote for the host that creates the new cluster: the member summaries
    that `recover` printed on other hosts (`seen`), and the names of permanently lost hosts (`gone`).
    """

    seen: tuple[Survivor, ...] = ()
    gone: tuple[str, ...] = ()


NO_ANSWERS = Answers()


def refuse_waiting(host: Host, name: str, data_directory: Path, answers: Answers, clock: Clock) -> None:
    """Raise `HostBound` if this host has voted for another host to create the new cluster and that vote is still in
    effect. Until the vote is cancelled, this host must not restart or change its vote. `name` is this host's member
    name.

    The member summaries from other hosts can cancel the vote only if this host has etcd data, because their member IDs
    must be checked against that data.
    """
    known = stored(data_directory)
    votes = votes_of(answers.seen, known) if known.ids else ()
    refuse_bound(voter_of(host, name, data_directory), votes, answers.gone, int(clock.now().timestamp()))


def line_with_answer(survivor: Survivor, voter: Voter) -> Survivor:
    """Record in this host's member summary that it will not use the votes that other hosts cast for it to create the
    cluster, and when it gave up those votes.

    The summary is unchanged if this host is voting for another host or has no earlier vote or recovery.
    """
    if voter.voted_at == NEVER or voter.founder:
        return survivor
    return replace(survivor, founder=voter.name, at=datetime.fromtimestamp(voter.voted_at, UTC).strftime(ID_FORMAT))


def votes_of(survivors: Iterable[Survivor], known: PresentStore) -> tuple[Vote, ...]:
    """Return each host's vote on which host should create the recovered cluster, read from the member summaries that
    `recover` printed.

    A host that is not voting for another host may put its own name in the summary, as a reply to the hosts that voted
    for it.

    The summaries are also checked against this host's etcd data (`known`). If a member of the old cluster now has an ID
    that this data has never contained, it already belongs to a newer cluster.
    """
    return tuple(
        Vote(
            host=survivor.name,
            founder=survivor.founder,
            at=seconds_of(survivor.at),
            has_founded=_has_founded(survivor, known),
        )
        for survivor in survivors
        if survivor.at and (survivor.stands_by or survivor.founder == survivor.name)
    )


def refuse_bound(voter: Voter, votes: Collection[Vote], gone: Collection[str], now: int) -> None:
    """Raise `HostBound` if this host has agreed that another host will create the new cluster, and that host may still
    act on the agreement.
    """
    founder = bound_to(voter, votes, gone, now)
    if not founder:
        return
    answer = suggest(OWN, "sudo backstay recover --stand-by --for {}", voter.name)
    typed = fragment("--stand-by --for {}", founder)
    raise errors.HostBound(
        f"this host must wait for {founder}, which was designated to create the new cluster and may already have done so",
        where=voter.name,
        why=f"`{typed}` was run on this host at {datetime.fromtimestamp(voter.voted_at, UTC):%H:%M} UTC",
        next_step=f"choose one of three options. (1) Finish the recovery on {founder}, then run the command at the "
        f"end of that report on this host. (2) If {founder} has not created the cluster yet, you can create it on "
        f"this host instead: run `{answer}` on {founder}, then rerun your command here with the `--seen '...'` option "
        f"that is printed. (3) If {founder} is permanently lost, rerun your command with "
        f"`{fragment('--gone {}', founder)}`",
    )


def seconds_of(identifier: str) -> int:
    """Return the Unix timestamp encoded in a plan ID. Raises `Usage` if `identifier` is not a valid ID."""
    try:
        return int(datetime.strptime(identifier, ID_FORMAT).replace(tzinfo=UTC).timestamp())
    except ValueError as problem:
        raise errors.Usage(
            f"the --seen line contains `at={identifier}`, which is not a valid timestamp",
            where="--seen",
            why=str(problem),
            next_step="paste the entire line printed by `backstay recover --stand-by`, in quotes",
        ) from problem


def _after(voter: Voter, lines: Sequence[Mapping[str, Any]]) -> Voter:
    """Update this host's voting state from one recovery journal (`lines`). The journal records either a standby, in
    which the host may have voted for another host to create the cluster, or a recovery on this host.
    """
    plan = lines[0]["plan"]
    state = state_of(lines)
    at = seconds_of(plan["id"])
    steps = {(line["kind"], line.get("step")) for line in lines}
    if task_of(lines) is Task.STAND_BY:
        # This host has not yet printed its choice of which host creates the cluster, so no other host can be relying
        # on that choice.
        if ("done", "look") not in steps:
            return voter
        founder = plan.get("founder", "")  # Earlier releases did not write this field.
        if founder == voter.name:  # A host's vote for itself cannot be used by another host.
            return replace(voter, founder="")
        return Voter(
            name=voter.name,
            voted_at=at,
            founder=founder if state in ON_STANDBY else "",
            is_open=voter.is_open or not founder,
        )
    if ("began", ETCD) not in steps:
        return voter
    # This host has started etcd in a new cluster, so its earlier vote on which host should create the cluster no longer
    # applies.
    return Voter(voter.name, at, is_open=voter.is_open and state is State.ROLLED_BACK)


def _has_founded(survivor: Survivor, known: PresentStore) -> bool:
    member = survivor.log.owner.node_id
    return bool(member) and known.ids.get(survivor.name, member) != member and member not in known.removed
