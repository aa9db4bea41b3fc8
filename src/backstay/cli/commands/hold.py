"""The `backstay hold` commands, which add, list and remove the retention holds that protect backups from deletion."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime

import click

from backstay import errors
from backstay.backups.all_copies.backups import (
    Backup,
    BackupCopy,
    State,
    in_state,
    named_backups,
    only_copies,
)
from backstay.backups.all_copies.holds import SharedHold, match_holds
from backstay.backups.all_copies.place import Place
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.options.shared import chosen_file, given_time, switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.copies import copies_plain, show_of_first, warn_of_failures
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.tables import columns
from backstay.cli.output.times import moment
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, advice, options, suggest
from backstay.jobs.backup.all_copies import AllCopies
from backstay.repository.points.selection import LATEST
from backstay.repository.retention.holds import LONGEST_REASON, Hold
from backstay.resolve.repositories import Access
from backstay.resolve.retention_policy import with_entry_of
from backstay.text.escapes import escaped
from backstay.text.plural import enumerated
lazy from backstay.backups.agent.status import ClusterStatus
lazy from backstay.cli.output.repository_status import repository_statuses
lazy from backstay.config.parser import load
lazy from backstay.jobs.backup.accepted_loss import choose_event, give_up, note_for_other_places, remember_on_host
lazy from backstay.jobs.status.configured import configured_statuses


def _hold_plain(hold: Hold, now: datetime) -> dict[str, Plain]:
    """Convert a retention hold to plain data for JSON and YAML output."""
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
    """Return a short description of a retention hold's status."""
    if hold.release is not None:
        return f"released {time_plain(hold.release.time)}"
    if hold.until is None:
        return "until released"
    return f"{'until' if hold.is_active(now) else 'expired'} {time_plain(hold.until)}"


def _parse_until(text: str, now: datetime) -> datetime:
    """Parse the --until value as a UTC time. A date means the end of that day. Raise `Usage` if the time is not in the future."""
    time = given_time(text, "--until", is_end=True)
    if time <= now:
        raise errors.Usage(
            f"the hold cannot expire at `{text}`, because that time is in the past",
            where="--until",
            why=f"the current time is {time_plain(now)}",
        )
    return time


@repository_command(
    examples="""
    backstay hold add --reason "before the upgrade to 3.7"
    backstay hold add 5d1c9f3a77e2b014-12 --reason audit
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
    help="The reason for the hold, which is visible to anyone with read access to the storage.",
)
@click.option(
    "--until",
    default="",
    metavar="TIME",
    help="When the hold expires. By default, it lasts until you run `backstay hold remove`.",
)
@copies_argument(most_following=1)
@click.argument("backup", required=False, metavar="[BACKUP]")
def add(call: RepositoryCall, *, backup: str | None, at: str, cluster: str, reason: str, until: str) -> int:
    """Place a hold on a backup to protect it from deletion in every repository, or only in REPO. The hold overrides all retention
    rules and lasts until a given date or until you run `backstay hold remove`. BACKUP is equivalent to --at.

    If backstay.toml sets `lock = true`, the backup and the hold are also locked in the storage backend. The exit status is 3 if
    locking fails or if a repository could not be updated.
    """
    now = call.now()
    end = _parse_until(until, now) if until else None
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.Usage(f"--reason must be 1 to {LONGEST_REASON} characters long")
    if backup is not None and at != LATEST:
        raise errors.Usage(f"two backups were specified: `{backup}` as an argument and `{at}` with --at")
    copies = call.all_copies(cluster)
    chosen = copies.choose(at if backup is None else backup)
    holds = {copy.place: Hold("", now, reason, end, (copy.id,)) for copy in chosen.copies}
    unlocked: list[Finding] = []
    if not call.dry_run:
        holds, unlocked = copies.add_hold(chosen, reason, end)
    hold = next(iter(holds.values()))
    word = "Would hold" if call.dry_run else f"Hold {hold.id}:"
    where = "" if call.location else f" in {enumerated(holds)}"
    call.show(
        {**_hold_plain(hold, now), "copies": copies_plain(chosen, holds), "changed": not call.dry_run},
        lambda: wrapped_lines(f"{word} {chosen.first.id}{where}, {_state_text(hold, now)}"),
    )
    for finding in unlocked:
        call.reporting.warn(finding.sentence, code=finding.code)
    limit = options("--until", [time_plain(end)] if end else [])
    again = suggest(OWN, "backstay hold add {} --reason {}{}", chosen.first.id, reason, limit)
    status = warn_of_failures(copies, call.reporting, "was not updated with the hold", again=again)
    marked = in_state((one for one in copies.backups if one.has_id(chosen.first.id)), State.MARKED)
    for place in (place for one in marked for place in one.places):
        call.reporting.warn(
            f"the hold was not added to the backup in {place}, because that copy of the backup is marked for deletion"
        )
    return ExitStatus.WARNINGS if unlocked or marked else status


@repository_command(
    examples="""
    backstay hold list
    backstay hold list /mnt/backups --ended -o json
    """
)
@switch_option("--ended", default=False, help="Also list expired and removed holds.")
@copies_argument()
def list_holds(call: RepositoryCall, *, ended: bool) -> None:
    """List the holds that protect backups from deletion in every repository, or only in REPO, oldest first.

    JSON and YAML output includes only the holds in the first repository.
    """
    now = call.now()
    copies = call.all_copies()
    _, holds = _read_holds(copies, lambda hold: ended or hold.is_active(now), with_backups=len(copies.names) > 1)

    def table() -> str:
        if not holds:
            return "No backups have a hold."
        header = ("HOLD", "BACKUP", "STATE", "BY", *(() if call.location else ("REPOSITORIES",)), "REASON")
        return columns(header, [row(one.first, one.places) for one in holds], optional=("BY",))

    def row(hold: Hold, places: Sequence[str]) -> tuple[str, ...]:
        where = () if call.location else (",".join(places),)
        return (hold.id, ",".join(hold.points), _state_text(hold, now), hold.by, *where, hold.reason)

    def fields(hold: Hold, places: Sequence[str]) -> Plain:
        plain = _hold_plain(hold, now)
        return plain if call.location else {**plain, "repositories": [*places]}

    listed = [fields(one.first, one.places) for one in holds if copies.names[0] in one.places]
    show_of_first(call, copies, listed, table)


def _read_holds(
    copies: AllCopies, is_wanted: Callable[[Hold], bool], *, with_backups: bool = True
) -> tuple[list[Backup], list[SharedHold]]:
    """Return the backups, together with the holds selected by `is_wanted`. Unlike `AllCopies.backups`, this does not
    skip a repository whose list of backups is corrupt.
    """
    read = copies.read(lambda place: (place.copies() if with_backups else [], place.holds()))
    backups = copies.match(listed for listed, _ in read.values())
    return backups, match_holds({name: list(filter(is_wanted, holds)) for name, (_, holds) in read.items()}, backups)


@repository_command(
    examples="""
    backstay hold remove --reason "cleaned up"
    backstay hold remove before-upgrade --reason "the upgrade is done"
    backstay hold remove /mnt/backups 5d1c9f3a77e2b014 --reason "the audit is over"
    backstay hold remove /mnt/backups cf999661f967bdaf-42 --reason "cp3 was retired"
    """,
    changes=True,
)
@click.option(
    "--reason",
    required=True,
    metavar="TEXT",
    help="The reason for removing the hold, which is visible to anyone with read access to the storage.",
)
@cluster_option
@click.option(
    "--at",
    default="",
    metavar="TIME",
    help="If several data losses have been reported, select the one to acknowledge by specifying the time of the "
    "last backup before that loss. Cannot be used with HOLD.",
)
@copies_argument(most_following=1, default="")
@click.argument("hold", required=False, metavar="[HOLD]")
def remove(call: RepositoryCall, *, hold: str | None, reason: str, cluster: str, at: str) -> int:
    """Remove a hold, or acknowledge the data loss reported by `backstay status`. The repository records who performed
    this action.

    Without HOLD, the command acknowledges the data loss, which allows the last backup before the loss to expire in all of the
    cluster's repositories. Holds that were added manually are kept. The exit status is 3 if a repository could not be updated.

    HOLD is an ID from `backstay hold list`. Without REPO, the hold is removed from every repository, and HOLD can also
    be the ID or tag of the protected backup.

    Some backups are kept because they have not yet been compared with a later backup to check for data loss; `backstay
    list` reports them. To let such a backup expire, pass its ID as HOLD. By default, `retention sweep` deletes a backup
    one day after it expires.
    """
    if not reason.strip() or len(reason) > LONGEST_REASON:
        raise errors.Usage(f"--reason must be 1 to {LONGEST_REASON} characters long")
    if hold is None:
        return _accept_loss(call, cluster, given_time(at, "--at") if at else None, reason)
    if at or cluster:
        raise errors.Usage(
            "--at and --cluster cannot be combined with a HOLD argument; use them only to select which data loss to "
            "acknowledge"
        )
    return _remove_named(call, hold, reason)


def _accept_loss(call: RepositoryCall, cluster: str, at: datetime | None, reason: str) -> int:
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
    word, sentence = "Would acknowledge" if call.dry_run else "Acknowledged", event.sentence(status.now)
    call.show(
        {
            "cluster": status.cluster,
            "event": sentence,
            "repositories": [*done],
            "reason": reason,
            "changed": not call.dry_run,
        },
        lambda: wrapped_lines(
            f"{word}: {sentence}.\nThis data loss no longer prevents the last backup before the loss from "
            f"expiring in {' and '.join(done)}."
        ),
    )
    for name, failure in failures.items():
        call.reporting.warn(
            f"repository {name} could not be updated; backstay will retry the update during the next backup to that "
            f"repository: {failure}",
            code=failure.kind.code,
        )
    return ExitStatus.WARNINGS if failures else ExitStatus.OK


def _read_statuses(call: RepositoryCall, cluster: str) -> tuple[list[ClusterStatus], Access]:
    """Return the backup status of each cluster, and the settings for accessing the repositories.

    The clusters are taken from the REPO argument or from backstay.toml. If REPO is omitted or listed there, a cluster's
    status covers all its repositories.
    """
    named = with_entry_of(call.location, call.access).named if call.location else None
    if call.location and named is None:
        return repository_statuses(call.location, cluster, call.access, call.reporting), call.access
    file = chosen_file(call.access.config)
    access = replace(call.access, named=None).of(load(file))
    statuses = configured_statuses([file], cluster, 1.0, access, call.reporting)
    if named is not None:
        statuses = [status for status in statuses if any(copy.name == named.entry.name for copy in status.copies)]
    return statuses, access


def _remove_named(call: RepositoryCall, word: str, reason: str) -> int:
    now = call.now()
    copies = call.all_copies()
    backups, holds = _read_holds(copies, lambda hold: hold.is_active(now))
    named = named_backups(backups, word, now)
    ending = [hold for hold in holds if hold.has_id(word)]
    if not ending and not call.location:
        ending = _holds_of(named, holds, word)
    if ending:
        _end_holds(call, copies, backups, ending, holds, reason)
    elif released := in_state((backup for backup in named if backup.has_id(word)), State.KEPT, State.MARKED):
        _release_backup(call, copies, released[0], reason)
    else:
        unknown = errors.Usage(
            f"cannot find a hold with the ID `{word}` on any backup",
            where=call.location,
            why="there is no hold or backup with this ID",
            next_step=advice(
                "list the IDs with `backstay hold list REPO`"
                if call.location
                else "list the IDs with `backstay hold list`"
            ),
        )
        raise next(iter(copies.failures.values()), unknown)
    again = suggest(OWN, "backstay hold remove {} --reason {}", word, reason)
    return warn_of_failures(copies, call.reporting, "may still have the hold", again=again)


def _holds_of(backups: Sequence[Backup], holds: Sequence[SharedHold], word: str) -> list[SharedHold]:
    """Return the manually added holds on `backups`. Raise `Usage` if several different holds match, because one of them
    may belong to another operator.
    """
    by_hand = (hold for hold in holds if hold.first.break_kind is None)
    found = [hold for hold in by_hand if any(map(hold.protects, backups))]
    if len({(hold.first.points, hold.first.reason) for hold in found}) > 1:
        raise errors.Usage(
            f"`{word}` matches {len(found)} holds",
            why="; ".join(f"{hold.first.id}: {escaped(hold.first.reason)}" for hold in found),
            next_step="specify the ID of the hold",
        )
    return found


def _end_holds(
    call: RepositoryCall,
    copies: AllCopies,
    backups: Sequence[Backup],
    ending: Sequence[SharedHold],
    active: Sequence[SharedHold],
    reason: str,
) -> None:
    def release(place: Place) -> list[Hold]:
        own = [hold.by_place[place.name] for hold in ending if place.name in hold.by_place]
        return own if call.dry_run else [place.release_hold(hold, reason) for hold in own]

    def fate(backup: Backup) -> str:
        if any(hold.protects(backup) and not any(map(hold.ends_with, ending)) for hold in active):
            return "still has another hold"
        return "would be allowed to expire" if call.dry_run else "can now expire"

    ended = copies.run(release, (name for hold in ending for name in hold.places))
    freed = [backup for backup in in_state(backups, State.KEPT) if any(hold.protects(backup) for hold in ending)]
    lines = [f"The backup from {moment(backup.first.time)} {fate(backup)}." for backup in freed]
    first = next(iter(ended.values()))[0]
    call.show(
        {**_hold_plain(first, call.now()), "repositories": [*ended], "changed": not call.dry_run},
        lambda: "\n".join(lines) or "The hold has been removed.",
    )


def _release_backup(call: RepositoryCall, copies: AllCopies, backup: Backup, reason: str) -> None:
    """Allow a backup to expire without the usual check for data loss.

    A backup is normally kept until a later backup has been compared with it. Raise `Usage` if no copy of this backup
    can be released.
    """
    refusals = copies.run_on([backup], lambda place, own: _why_not_released(place, own[0], call.now()))
    waiting = only_copies([backup], lambda copy: copy.place in refusals and refusals[copy.place] is None)
    if not waiting:
        raise next(filter(None, refusals.values()))
    if not call.dry_run:
        copies.run_on(waiting, lambda place, own: place.release_backup(own[0], reason))
    first = backup.first
    fate = "would be allowed to expire" if call.dry_run else "can now expire"
    call.show(
        {"id": first.id, "points": [first.id], "reason": reason, "active": False, "changed": not call.dry_run},
        lambda: f"The backup from {moment(first.time)} {fate}.",
    )


def _why_not_released(place: Place, copy: BackupCopy, now: datetime) -> errors.BackstayError | None:
    holds = [hold for hold in place.holds() if hold.is_active(now) and copy.id in hold.points]
    kept = [one.id for one in place.copies() if one.cluster == copy.cluster and one.state is State.KEPT]
    next_step = advice(
        "run `backstay hold list {}` to see the holds, or `backstay list {}` to see which backups are being kept "
        "until you release them",
        place.name,
        place.name,
    )
    if holds:
        why = f"it is protected by hold {holds[0].id}: {escaped(holds[0].reason)}"
        next_step = advice(
            "to remove that hold, run `backstay hold remove {} {} --reason TEXT`", place.name, holds[0].id
        )
    elif copy.id not in place.uncompared():
        why = "it is kept only by the retention policy"
    elif copy.id in kept[-1:]:
        why = "it is the latest backup, which backstay always keeps so that it can be compared with the next backup"
    else:
        return None
    return errors.Usage(f"`{copy.id}` cannot be released", where=place.name, why=why, next_step=next_step)
