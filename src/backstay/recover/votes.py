"""Reads votes for the founding member: this host's vote from its journals, and other hosts' votes from the summary
lines that `recover` printed on them.

`first_member` compares the votes. A host writes its vote to its standby journal before printing the summary line, so
the vote survives a crash or a reboot.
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
    """Return the voting state of the member `name`, derived from this host's journals.

    `data_directory` distinguishes it from other etcd instances on the host. Raises `FormatInvalid` if a journal cannot
    be parsed.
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
    """The information that can release this host from its vote for a founding member: the summary lines printed by
    other hosts, and the names of permanently lost hosts.
    """

    seen: tuple[Survivor, ...] = ()
    gone: tuple[str, ...] = ()


NO_ANSWERS = Answers()


def refuse_waiting(host: Host, name: str, data_directory: Path, answers: Answers, clock: Clock) -> None:
    """Raise `HostBound` unless this host, whose member is `name`, is free to restart or to vote for another host.

    Other hosts' summary lines are considered only if this host has data, because their member IDs are checked against
    that data.
    """
    known = stored(data_directory)
    votes = votes_of(answers.seen, known) if known.ids else ()
    refuse_bound(voter_of(host, name, data_directory), votes, answers.gone, int(clock.now().timestamp()))


def line_with_answer(survivor: Survivor, voter: Voter) -> Survivor:
    """Add a timestamp to this host's summary line, to show when it gave up the votes that other hosts had cast for it.

    The line is unchanged if this host is voting for another host or has never voted.
    """
    if voter.voted_at == NEVER or voter.founder:
        return survivor
    return replace(survivor, founder=voter.name, at=datetime.fromtimestamp(voter.voted_at, UTC).strftime(ID_FORMAT))


def votes_of(survivors: Iterable[Survivor], known: PresentStore) -> tuple[Vote, ...]:
    """Extract the votes from the hosts' summary lines. If a host's member ID has never appeared in the local data
    `known`, that host belongs to a newer cluster.

    A host that is not voting for another host may list itself as the founding member, as a response to the hosts that
    voted for it.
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
    """Raise `HostBound` if another host may still use this host's vote to create the new cluster."""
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
    """Return `voter` updated with the vote or recovery recorded in the journal `lines`."""
    plan = lines[0]["plan"]
    state = state_of(lines)
    at = seconds_of(plan["id"])
    steps = {(line["kind"], line.get("step")) for line in lines}
    if task_of(lines) is Task.STAND_BY:
        if ("done", "look") not in steps:  # This host has not printed its vote, so no other host can use it.
            return voter
        founder = plan.get("founder", "")  # Earlier releases did not write this field.
        if founder == voter.name:  # This host voted for itself, so no other host can use the vote.
            return replace(voter, founder="")
        return Voter(
            name=voter.name,
            voted_at=at,
            founder=founder if state in ON_STANDBY else "",
            is_open=voter.is_open or not founder,
        )
    if ("began", ETCD) not in steps:
        return voter
    # This host has started etcd in a new cluster, which invalidates its previous vote.
    return Voter(voter.name, at, is_open=voter.is_open and state is State.ROLLED_BACK)


def _has_founded(survivor: Survivor, known: PresentStore) -> bool:
    member = survivor.log.owner.node_id
    return bool(member) and known.ids.get(survivor.name, member) != member and member not in known.removed
