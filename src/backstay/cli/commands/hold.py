"""`backstay hold`: protect backups from deletion, list the protections, and end them."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.backups.retention.mark import require_maintainer
from backstay.backups.retention.object_lock import lock_held
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.options.shared import chosen_file, given_time, switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.tables import columns
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.points.selection import choose_point
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import same_holds
from backstay.repository.retention.holds import LONGEST_REASON, Hold, put_hold, read_holds, release_hold
from backstay.resolve.repositories import Access
from backstay.resolve.retention_policy import with_entry_of
from backstay.text.times import moment_text

if TYPE_CHECKING:
    from backstay.backups.agent.status import ClusterStatus


def _hold_plain(hold: Hold, now: datetime) -> dict[str, Plain]:
    """A protection for JSON and YAML."""
    released = hold.release
    return {
        "id": hold.id,
        "time": time_plain(hold.time),
        "reason": hold.reason,
        "until": None if hold.until is None else time_plain(hold.until),
        "points": list(hold.points),
        "by": hold.by,
        "active": hold.is_active(now),
        "released": None
        if released is None
        else {"time": time_plain(released.time), "reason": released.reason, "by": released.by},
    }


def _state_text(hold: Hold, now: datetime) -> str:
    """The state of a protection in a few words."""
    if hold.release is not None:
        return f"released {time_plain(hold.release.time)}"
    if hold.until is None:
        return "until it is released"
    return f"{'until' if hold.is_active(now) else 'ended'} {time_plain(hold.until)}"


def _parse_until(text: str, now: datetime) -> datetime:
    """The time in `text`, in UTC; for a date, the end of that day. Raises `USAGE` if the time is not after `now`."""
    time = given_time(text, "--until", is_end=True)
    if time <= now:
        raise errors.USAGE.error(
            f"the protection cannot end at `{text}`, which is in the past",
            where="--until",
            why=f"the time is now {time_plain(now)}",
        )
    return time


@repository_command(
    examples="""
    backstay hold add /mnt/backups --reason "before the upgrade to 3.7"
    backstay hold add /mnt/backups --at 2026-11-25T00:10 --reason "incident 4711" --until 2027-06-30
    """,
    changes=True,
)
@at_option
@cluster_option
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="Why the backup is protected; everybody who can read the storage can read this text.",
)
@click.option(
    "--until",
    default="",
    metavar="TIME",
    help="When the protection ends. Without this option, only `backstay hold remove` ends it.",
)
def add(call: RepositoryCall, *, at: str, cluster: str, reason: str, until: str) -> int:
    """Protect one backup of REPO from deletion, until a date or until `backstay hold remove`. No rule of retention
    deletes it.

    If backstay.toml says `lock = true`, the storage locks the backup and the hold too. The exit status is 3 if that fails.
    """
    now = call.now()
    end = _parse_until(until, now) if until else None
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.USAGE.error(f"the text of --reason must have 1 to {LONGEST_REASON} characters")
    unlocked: tuple[Finding, ...] = ()
    with call.opened() as opened:
        points = read_catalogue(opened).require_sound().of_cluster(cluster)
        point = choose_point(opened, points, at)
        if call.dry_run:
            hold = Hold("", now, reason, end, (point.id,))
        else:
            key = call.state(opened).signing_key()
            hold = put_hold(opened, [point], reason, end, key, now=now, entropy=os.urandom)
            call.state(opened).keep_holds(opened)
            named = with_entry_of(call.location, call.access).named
            unlocked = lock_held(opened, now) if named is not None and named.entry.lock else ()
    word = "Would hold" if call.dry_run else f"Hold {hold.id}:"
    call.show(
        {**_hold_plain(hold, now), "changed": not call.dry_run},
        lambda: f"{word} {point.id}, {_state_text(hold, now)}",
    )
    for finding in unlocked:
        call.reporting.warn(finding.sentence, code=finding.code)
    return ExitStatus.WARNINGS if unlocked else ExitStatus.OK


@repository_command(
    examples="""
    backstay hold list /mnt/backups
    backstay hold list /mnt/backups --ended -o json
    """
)
@switch_option("--ended", default=False, help="Also list ended protections.")
def list_holds(call: RepositoryCall, *, ended: bool) -> None:
    """List the protected backups of REPO, oldest protection first."""
    now = call.now()
    with call.opened() as opened:
        holds = [hold for hold in read_holds(opened) if ended or hold.is_active(now)]

    def table() -> str:
        if not holds:
            return "No backup is protected."
        rows = [(hold.id, ",".join(hold.points), _state_text(hold, now), hold.by, hold.reason) for hold in holds]
        return columns(("HOLD", "BACKUP", "STATE", "BY", "REASON"), rows)

    call.show([_hold_plain(hold, now) for hold in holds], table)


@repository_command(
    examples="""
    backstay hold remove --reason "cleaned up"
    backstay hold remove /mnt/backups 5d1c9f3a77e2b014 --reason "the upgrade is done"
    backstay hold remove /mnt/backups cf999661f967bdaf-42 --reason "cp3 was retired"
    """,
    changes=True,
)
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="Why the protection ends; everybody who can read the storage can read this text.",
)
@cluster_option
@click.option(
    "--at", default="", metavar="TIME", help="Without HOLD: of several losses, the one after the backup of this time."
)
@click.argument("repository", required=False, default="", metavar="[REPO]")
@click.argument("hold", required=False, metavar="[HOLD]")
def remove(call: RepositoryCall, *, hold: str | None, reason: str, cluster: str, at: str) -> int:
    """Accept the loss that `backstay status` shows, or end one protection. The repository records who did it.

    Without HOLD, the backup before that loss may expire in all repositories of its cluster. Holds that a person has made stay.
    The exit status is 3 if a repository could not be changed.

    HOLD is an id from `backstay hold list`, and concerns only REPO.
    HOLD can also be the id of a backup that stays because no later backup was compared with it; `backstay list` names these.
    Even if the backup has expired, `retention sweep` keeps it for one more day by default.
    """
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.USAGE.error(f"the text of --reason must have 1 to {LONGEST_REASON} characters")
    if hold is None:
        return _accept_loss(call, cluster, given_time(at, "--at") if at else None, reason)
    if at or cluster:
        raise errors.USAGE.error("--at and --cluster choose a loss, so they cannot be combined with HOLD")
    _remove_by_id(call, hold, reason)
    return ExitStatus.OK


def _accept_loss(call: RepositoryCall, cluster: str, at: datetime | None, reason: str) -> int:
    from backstay.resolve.accepted_loss import choose_event, give_up, note_for_other_places, remember_on_host

    statuses, access = _read_statuses(call, cluster)
    unread = [(copy.name, copy.failure) for status in statuses for copy in status.copies if copy.failure is not None]
    if unread and not any(status.events for status in statuses):
        raise unread[0][1]
    status, event = choose_event(statuses, at)
    locations = {copy.name: copy.location for copy in status.copies}
    failures = {name: problem for name, problem in unread if name in locations}
    note = None if call.dry_run else note_for_other_places(status, event)
    for finding, kept in () if call.dry_run else event.kept.items():
        try:
            give_up(kept, locations[finding.subject], access, reason, call.now(), note=note)
        except errors.BackstayError as problem:
            failures[finding.subject] = problem
    if not (done := [place for place in event.places if place not in failures]):
        raise failures[event.places[0]]
    if note:
        remember_on_host(access, status.cluster, note)
    word, sentence = "Would accept" if call.dry_run else "Accepted", event.sentence(status.now)
    call.show(
        {
            "cluster": status.cluster,
            "event": sentence,
            "repositories": [*done],
            "reason": reason,
            "changed": not call.dry_run,
        },
        lambda: wrapped_lines(f"{word}: {sentence}.\nIn {' and '.join(done)}, this no longer protects a backup."),
    )
    for name, failure in failures.items():
        call.reporting.warn(f"{name} was not changed; its next backup tries again: {failure}", code=failure.kind.code)
    return ExitStatus.WARNINGS if failures else ExitStatus.OK


def _read_statuses(call: RepositoryCall, cluster: str) -> tuple[list[ClusterStatus], Access]:
    """The clusters of REPO or of backstay.toml, each with all its repositories, and the access to these."""
    from backstay.cli.output.repository_status import repository_statuses
    from backstay.config.parser import load
    from backstay.resolve.status.configured import configured_statuses

    named = with_entry_of(call.location, call.access).named if call.location else None
    if call.location and named is None:
        return repository_statuses(call.location, cluster, call.access, call.reporting), call.access
    file = chosen_file(call.access.config)
    access = replace(call.access, named=None).of(load(file))
    statuses = configured_statuses([file], cluster, 1.0, access, call.reporting)
    if named is not None:
        statuses = [status for status in statuses if any(copy.name == named.entry.name for copy in status.copies)]
    return statuses, access


def _remove_by_id(call: RepositoryCall, hold: str, reason: str) -> None:
    now = call.now()
    with call.opened() as opened:
        if "-" in hold:
            _release_backup(call, opened, hold, reason)
            return
        every = read_holds(opened)
        found = [candidate for candidate in every if candidate.id == hold]
        if not found or not found[0].is_active(now):
            raise errors.USAGE.error(
                f"no backup is protected by a hold with the id `{hold}`",
                where=call.location,
                next_step=advice("list the ids with `backstay hold list REPO`"),
            )
        ended = found[0]
        if not call.dry_run:
            key = call.state(opened).maintaining_key()
            for other in same_holds(ended, every):
                release_hold(opened, other, reason, key, now=now, entropy=os.urandom)
            ended = release_hold(opened, ended, reason, key, now=now, entropy=os.urandom)
        lines = list(_without_hold(opened, ended, every, now, is_dry_run=call.dry_run))
    call.show(
        {**_hold_plain(ended, now), "changed": not call.dry_run}, lambda: "\n".join(lines) or "The hold has ended."
    )


def _without_hold(
    repository: Repository, ended: Hold, every: Sequence[Hold], now: datetime, *, is_dry_run: bool
) -> Iterator[str]:
    """What becomes of each backup of the hold that has `ended`."""
    gone = {hold.id for hold in (ended, *same_holds(ended, every))}
    held = {point for hold in every if hold.id not in gone and hold.is_active(now) for point in hold.points}
    for point in (point for point in read_catalogue(repository).points if point.id in ended.points):
        fate = "still has another hold" if point.id in held else "could then expire" if is_dry_run else "may expire now"
        yield f"The backup of {moment_text(point.time, now)} UTC {fate}."


def _release_backup(call: RepositoryCall, repository: Repository, name: str, reason: str) -> None:
    """Let a backup expire with which no later one was compared. Raises `USAGE` for any other backup."""
    now, catalogue = call.now(), read_catalogue(repository).require_sound()
    point = next((point for point in (*catalogue.points, *catalogue.expired) if point.id == name), None)
    holds = [hold for hold in read_holds(repository) if hold.is_active(now) and name in hold.points]
    next_step = advice(
        "`backstay hold list REPO` shows the holds, and `backstay list REPO` the backups that need a release"
    )
    if point is None:
        why = "there is no hold and no backup with this id"
    elif holds:
        why = f"it has the hold {holds[0].id}: {holds[0].reason}"
        next_step = advice("to end that hold, run `backstay hold remove REPO {} --reason TEXT`", holds[0].id)
    elif name not in uncompared_points(repository, catalogue):
        why = "only the rules of retention keep it"
    elif point in catalogue.of_cluster(point.cluster)[-1:]:
        why = "it is the newest backup, and the next one will be compared with it"
    else:
        if not call.dry_run:
            key = call.state(repository).maintaining_key()
            require_maintainer(repository, key)
            put_release(repository, Release(now, (name,), reason=reason), key, os.urandom)
        fate = "could then expire" if call.dry_run else "may expire now"
        call.show(
            {"id": name, "points": [name], "reason": reason, "active": False, "changed": not call.dry_run},
            lambda: f"The backup of {moment_text(point.time, now)} UTC {fate}.",
        )
        return
    raise errors.USAGE.error(f"`{name}` cannot be released", where=call.location, why=why, next_step=next_step)
