"""Resolve the value of `--at` to a backup and a revision.

    latest                    the backup with the newest data; `latest~1` is the backup before it
    before-upgrade            the newest backup with this tag
    5d1c9f3a77e2b014-12       a backup ID, or an unambiguous abbreviation such as 5d1c9f3a-12
    5d1c9f3a77e2b014          the newest backup in this lineage
    120431                    a backup's revision, or an older revision in its history
    5d1c9f3a@120431           a revision in this backup or lineage
    5d1c9f3a@120431.77aa01ce  a revision in one branch of a forked archive, as shown by `backstay list --archive`
    2026-11-25T00:10          any time within this minute, in UTC or with an offset (+02:00)
    2026-11-25T00:10:07       a backup taken in this second, or else the archived revision at this second
    20261125                  a date, if the number is higher than every backup's revision
    yesterday                 the newest backup of that day; an extra backup only if there is no other
    yesterday 07:00, 2h       the backup from that minute, or else the data at that time; `2h` is two hours ago
    before 2026-11-25         the data at the end of the previous day; `before friday` also works
    before-delete:KEY         the last restore point before the key's deletion began (`before_delete`)

Backups that no available key can decrypt matter only if they could affect the result (`lineage.locked_backups`).

The timeline determines what can be restored. If there is no exact match, or the time falls in a gap in the change
archive, the error lists the nearest restore points. If the backups belong to several clusters, the value must be an ID
or a tag that only one cluster uses. This prevents a user from restoring the wrong cluster because its backup happens to
be newer.
"""

import re
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from math import ceil
lazy import difflib

from backstay import errors
from backstay.errors.suggest import advice, fragment
from backstay.repository.archive.timeline import Newest, State, Timeline, time_of
from backstay.repository.lineage.catalogue import readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.stale_backups import without_outdated
from backstay.repository.notes.tags import is_tag, read_tags
from backstay.repository.points.extra_backups import regular_backups
from backstay.repository.repository import Repository
from backstay.runtime.clock import SystemClock
from backstay.text.time_syntax import Span, read_relative, read_time
from backstay.text.times import moment_text
lazy from backstay.repository.lineage.locked_backups import key_needed, of_other_history
lazy from backstay.repository.points.before_delete import before_delete

LATEST = "latest"
_WORDS = (LATEST, "yesterday", "today")
_EARLIER = re.compile(r"latest~([0-9]{1,5})", re.IGNORECASE)
_BEFORE_DELETE = re.compile(r"before-delete[: ](.+)", re.DOTALL)
_ID = re.compile(r"[0-9a-f]{4,16}(-[0-9]+)?")
_REVISION_OF = re.compile(r"([0-9a-f]{4,16}(?:-[0-9]+)?)@([0-9]{1,19})(?:\.([0-9a-f]{8}))?")
_REVISION = re.compile(r"[0-9]{1,19}")
_SECONDS = range(1_420_070_400, 2_000_000_000)
"""The range of numbers that may be Unix timestamps, covering the years 2015 to 2033."""
_SHOWN = 3
_BACK_UP = (
    "run `backstay backup` on the host that archives changes, because that host may still have the missing changes"
)
_SOON = timedelta(seconds=30)
_MOST_OFFSET = timedelta(hours=14)
"""The largest UTC offset of any time zone."""
_MOST_NAMED = 10


def choose(
    repository: Repository,
    points: Sequence[Manifest],
    wanted: str,
    *,
    within_history: bool = True,
    now: datetime | None = None,
    timeline: Timeline | None = None,
) -> State:
    """Return the restore point that the text `wanted` specifies, such as a backup ID, a time or a revision. `points`
    lists the backups and must be sorted oldest first.

    Revisions between backups are considered only if `within_history` is set. Pass `timeline` if it is already available
    so that the change archive is read only once.

    Raises `PointNotFound` or `Usage`. Raises `KeyUnavailable` if a private key is required.
    """
    if not points:
        raise errors.PointNotFound(
            "the repository does not contain any backups yet",
            next_step=advice("take a backup with `backstay backup REPO`"),
        )
    timeline = (timeline or Timeline(repository, points)) if within_history else None
    wanted, now = wanted.strip(), now or SystemClock().now()
    if found := _REVISION_OF.fullmatch(wanted):
        if found[3]:
            return _in_branch(timeline, _with_id(points, found[1]), int(found[2]), found[3])
        return _at_revision(repository, _with_id(points, found[1]), int(found[2]), timeline)
    if wanted.lower() == LATEST:
        return State(_by_age(repository, points)[-1])
    if found := _EARLIER.fullmatch(wanted):
        return _earlier(_by_age(repository, points), int(found[1]))
    if found := _BEFORE_DELETE.fullmatch(wanted):
        return before_delete(Timeline(repository, _of_one_cluster(points)), found[1], only_backups=not within_history)
    if _REVISION.fullmatch(wanted):
        if any(point.lineage == wanted for point in points):  # A lineage ID may consist entirely of digits.
            return State(_one_with_id(points, wanted))
        if (day := _day(wanted)) and _is_above_all(repository, points, int(wanted)):
            return _at_time(repository, points, wanted, day, timeline, now)
        return _at_revision(repository, _of_one_cluster(points), int(wanted), timeline)
    if span := _span(wanted):
        return _at_time(repository, points, wanted, span, timeline, now)
    return _named(repository, points, wanted, timeline, now)


def _by_age(repository: Repository, points: Sequence[Manifest]) -> Sequence[Manifest]:
    return without_outdated(repository, _of_one_cluster(points))


def choose_newest(repository: Repository, points: Sequence[Manifest], *, accepts_older: bool = False) -> Newest:
    """Return the newest restore point, considering the backups in `points` and the changes archived after them. Raises
    the same errors as `choose`.

    Set `accepts_older` to fall back to an older restore point if the latest backups cannot be decrypted. The fallback
    is then reported in the result's `problem` field.
    """
    latest = choose_point(repository, points, LATEST)
    timeline = Timeline(repository, [point for point in points if point.cluster == latest.cluster])
    return newest_of(timeline, accepts_older=accepts_older)


def newest_of(timeline: Timeline, *, accepts_older: bool) -> Newest:
    """Return the newest restore point in one cluster's timeline. This is the same as `choose_newest`, for callers that
    already have the timeline.
    """
    try:
        return timeline.newest()
    except errors.KeyUnavailable:
        current = without_outdated(timeline.repository, timeline.points) if accepts_older else []
        readable = next((point for point in reversed(current) if not timeline.is_locked(point)), None)
        if readable is None:
            raise
    earlier = Timeline(timeline.repository, timeline.points[: timeline.points.index(readable) + 1])
    return Newest(earlier.newest().state, key_needed(timeline.repository, current[-1], "read the latest backup"))


def choose_point(repository: Repository, points: Sequence[Manifest], wanted: str) -> Manifest:
    """Return the backup that the user's selection (`wanted`) refers to. Older revisions within a backup's revision
    history are not considered. Raises the same errors as `choose`.
    """
    return choose(repository, points, wanted, within_history=False).point


def _named(
    repository: Repository, points: Sequence[Manifest], wanted: str, timeline: Timeline | None, now: datetime
) -> State:
    """Return the restore point that the string `wanted` refers to. The string can be a tag, a backup ID or a relative time."""
    tagged, locked = _tagged(repository, points, wanted)
    if tagged:
        point = _of_one_cluster(tagged)[0]
        if locked is not None and readable_facts(repository, point) is not None:
            raise key_needed(repository, locked, f"look for the tag `{wanted}` in newer backups", at=point.id)
        # The tagged backup cannot be decrypted either, so a warning is enough. If the command needs a private key to
        # use this backup, it will ask for one later.
        if locked is not None:
            repository.warn(
                f"backups after {point.id} may also be tagged `{wanted}`, but none of the available keys can decrypt them"
            )
        return State(point)
    span = _span(wanted, lambda text: read_relative(text, now))
    if _ID.fullmatch(wanted) and (span is None or any(point.lineage.startswith(wanted) for point in points)):
        return State(_one_with_id(points, wanted))
    if span is not None:
        meant = f"{span.begin:%Y-%m-%d}" if span.is_day else f"{span.begin:%Y-%m-%d %H:%M} UTC"
        named = f"{wanted} ({meant})" if span.length else meant
        return _at_time(repository, points, named, span, timeline, now)
    if similar := difflib.get_close_matches(wanted.lower(), _WORDS, n=1, cutoff=0.8):
        raise errors.Usage(
            f"there is no {'' if locked is None else 'readable '}backup named `{wanted}`",
            next_step=f"did you mean `{similar[0]}`?"
            + ("" if locked is None else " If it is a tag, add --identity FILE"),
        )
    if locked is not None:
        raise key_needed(repository, locked, f"look for the tag `{wanted}`")
    raise errors.Usage(
        f"there is no backup named `{wanted}`",
        next_step=advice(
            "specify `latest`, `latest~1` for the backup before it, a tag or ID from `backstay list REPO`, a "
            "revision, `yesterday`, or a time such as 2026-11-25T00:10"
        ),
    )


def _earlier(points: Sequence[Manifest], count: int) -> State:
    """Return the backup that is `count` positions before the newest."""
    if count >= len(points):
        raise errors.PointNotFound(
            f"the repository contains only {len(points)} {'backup' if len(points) == 1 else 'backups'}",
            why=f"`latest~{count}` requires at least {count + 1} backups",
        )
    return State(points[-1 - count])


def _of_one_cluster(points: Sequence[Manifest]) -> Sequence[Manifest]:
    """Return `points`, or raise `Usage` if they belong to several clusters."""
    clusters = sorted({point.cluster for point in points})
    if len(clusters) > 1:
        raise errors.Usage(
            f"the repository contains backups of {len(clusters)} clusters, so you must select one",
            why=", ".join(clusters[:_MOST_NAMED]),
            next_step="add --cluster NAME, or specify a backup ID",
        )
    return points


def _tagged(repository: Repository, points: Sequence[Manifest], wanted: str) -> tuple[list[Manifest], Manifest | None]:
    """Search for the tag `wanted`. Return each cluster's newest backup with that tag, and the newest backup that could
    not be checked for the tag, if any.

    A tag that was set when the backup was taken is encrypted, so it cannot be checked without a private key. Tags added
    later are not encrypted.
    """
    if not is_tag(wanted):
        return [], None
    given = {point for tag in read_tags(repository) if tag.text == wanted for point in tag.points}
    found: dict[str, Manifest] = {}
    locked: list[Manifest] = []
    for point in (point for point in reversed(points) if point.cluster not in found):
        facts = None if point.id in given else readable_facts(repository, point)
        if point.id in given or (facts is not None and wanted in facts.tags):
            found[point.cluster] = point
        elif facts is None:
            locked.append(point)
    return list(found.values()), next((point for point in locked if not found or point.cluster in found), None)


def _is_above_all(repository: Repository, points: Sequence[Manifest], number: int) -> bool:
    """Check whether `number` is higher than the revision of every backup."""
    timeline = Timeline(repository, points)
    readable, locked = _by_key(timeline, points)
    if any(number <= timeline.facts(point).revision for point in readable):
        return False
    later = [point for point in locked if not readable or point.time > readable[-1].time]
    if (other := later[-1] if later else of_other_history(readable, locked, readable[-1])) is not None:
        raise key_needed(repository, other, f"determine whether {number} is a revision or a date")
    return True


def _by_key(timeline: Timeline, points: Sequence[Manifest]) -> tuple[list[Manifest], list[Manifest]]:
    """Split the backups into two lists: decryptable and not decryptable."""
    readable: list[Manifest] = []
    locked: list[Manifest] = []
    for point in points:
        (locked if timeline.is_locked(point) else readable).append(point)
    return readable, locked


def _with_id(points: Sequence[Manifest], wanted: str) -> list[Manifest]:
    """Return the backups that match the abbreviated ID `wanted`. Raise an error unless there are matches and they all
    belong to the same lineage (chain of backups).
    """
    lineage, _, number = wanted.partition("-")
    fitting = [point for point in points if point.lineage.startswith(lineage) and number in ("", str(point.sequence))]
    if len({manifest.lineage for manifest in fitting}) == 1:
        return fitting
    raise _not_found(
        f"`{wanted}` matches several backups" if fitting else f"there is no backup with the ID `{wanted}`",
        (fitting or points)[-3:],
    )


def _one_with_id(points: Sequence[Manifest], wanted: str) -> Manifest:
    """Return the single backup whose ID matches the abbreviation `wanted`. A full lineage ID selects the lineage's
    newest backup.
    """
    *older, newest = fitting = _with_id(points, wanted)
    if older and wanted != newest.lineage:
        step = f"specify the full ID, such as `{newest.id}` for the most recent match"
        raise _not_found(f"`{wanted}` matches {len(fitting)} backups", fitting[-_SHOWN:], step)
    return newest


def _day(wanted: str) -> Span | None:
    """Parse an eight-digit number such as 20261125 as a date. Return None for other numbers."""
    try:
        return read_time(f"{wanted[:4]}-{wanted[4:6]}-{wanted[6:]}") if len(wanted) == len("20261125") else None
    except ValueError:
        return None


def _span(wanted: str, read: Callable[[str], Span | None] = read_time) -> Span | None:
    try:
        return read(wanted)
    except ValueError as problem:
        raise errors.Usage(f"`{wanted}` is not a valid time", why=str(problem)) from problem


def _at_time(
    repository: Repository,
    points: Sequence[Manifest],
    wanted: str,
    span: Span,
    timeline: Timeline | None,
    now: datetime,
) -> State:
    points = _by_age(repository, points)
    begin = span.begin
    width = span.length
    step = ""
    if begin > now + _MOST_OFFSET:
        step = "this time is in the future; check the date"
    elif begin > now:
        step = (
            f"times without an offset are interpreted as UTC (currently {now:%H:%M}); for local time, add an offset "
            "such as +02:00"
        )
    fitting = [point for point in points if span.admits(point.time)]
    # Prefer scheduled backups to extra ones. An extra backup is taken after an incident, and a user who selects a whole
    # day probably wants the data from before that incident.
    if span.is_day:
        fitting = regular_backups(repository, fitting) or fitting
    if timeline is not None and timeline.has_archive and not (fitting and span.names(fitting[-1].time)):
        return _in_archive(timeline, wanted, span, fitting[-1] if fitting else None, step, now)
    if fitting:
        return State(fitting[-1])
    around = [
        *[point for point in points if point.time < begin][-1:],
        *[point for point in points if point.time >= begin][:1],
    ]
    if not step:
        side = "last backup before" if around[0].time < begin else "first backup after"
        step = f"for the {side} this time, use `{fragment('--at {}', around[0].id)}`"
    raise _not_found(f"there is no backup {'from' if width else 'before'} {wanted}", around, step)


def _in_archive(
    timeline: Timeline, wanted: str, span: Span, backup: Manifest | None, step: str, now: datetime
) -> State:
    """Search the change archive for the last restore point in the time range `span`. If `span` is a single instant,
    search for the last restore point before that instant. `backup` is the newest matching backup, if there is one.
    """
    last = ceil((span.begin + span.length).timestamp()) - 1
    if last in timeline.seconds:
        return timeline.at_second(last)
    noted = max((second for second in timeline.seconds if second <= last), default=None)
    known = [point.time for point in timeline.points if point.time.timestamp() < last + 1]
    if known and (locked := timeline.locked_after(max(*known, time_of(noted or 0)))) is not None:
        raise key_needed(timeline.repository, locked, f"read the change archive at {wanted}")
    if span.begin <= now and not span.is_day and (sample := _last_sample(timeline, last, noted)) is not None:
        seen = sample.time or sample.point.time
        if not span.names(seen):
            timeline.repository.warn(
                f"the latest known restore point before {wanted} is {moment_text(seen, now, seconds=True)} UTC"
            )
        return sample
    since = span.begin if span.length else None if backup is None else backup.time
    found = None if backup is None else State(backup)
    if noted is not None and (since is None or noted >= int(since.timestamp())):
        found = timeline.at_second(noted)
    if found is not None and not timeline.hides_changes(found, last):
        return found
    times = [*(point.time for point in timeline.points), *map(time_of, timeline.seconds)]
    before = max((time for time in times if time.timestamp() < last + 1), default=None)
    after = min((time for time in times if time.timestamp() >= last + 1), default=None)
    near = [f"{time:%Y-%m-%dT%H:%M:%S}Z" for time in (before, after) if time is not None]
    problem = _problem_text(timeline)
    if not step and not problem and after is None and span.begin <= now <= span.begin + _SOON:
        step = "wait ten seconds and try again; the latest changes are still being archived"
    other_time = f"choose one of these times: `{fragment('--at {}', near[0])}`"
    raise errors.PointNotFound(
        f"{wanted} is not covered by any backup or by the change archive",
        why=f"nearest: {', '.join(near)}{problem}",
        next_step=step or (f"{other_time}; or {_BACK_UP}" if problem else other_time),
    )


def _last_sample(timeline: Timeline, second: int, noted: int | None) -> State | None:
    """Return the last known restore point before the time `second`, if changes are archived by a timer.

    A timer runs only periodically, so the archive does not have a timestamp for every second, and the missing seconds
    are not a gap. `noted` is the archive's last timestamp at or before `second`.

    Return None if archiving runs as a service, or if a file after the restore point is corrupt.
    """
    backup = next((point for point in reversed(timeline.points) if point.time.timestamp() < second + 1), None)
    nearest = noted if noted is not None else min(timeline.seconds, default=None)
    if backup is None or nearest is None or not timeline.seconds[nearest].is_sampled:
        return None
    is_after_backup = noted is not None and noted > backup.time.timestamp()
    state = timeline.at_second(nearest) if is_after_backup else State(backup)
    is_cut_off = any(
        window.problem and max(window.seconds, default=0) < second for window in timeline.after(state.point)
    )
    return None if is_cut_off else state


def _problem_text(timeline: Timeline) -> str:
    """Format an error from the change archive as a suffix for an error message, or return an empty string if there is none."""
    return "".join(f"; {problem}" for problem in timeline.problems[-1:])


def _in_branch(timeline: Timeline | None, points: Sequence[Manifest], revision: int, file_id: str) -> State:
    if timeline is not None and (state := timeline.in_file(revision, points, file_id)) is not None:
        return state
    if timeline is not None and timeline.missing_key is not None:
        raise timeline.missing_key
    raise errors.PointNotFound(
        f"the change archive does not have a branch of history named `{file_id}` that contains revision {revision}",
        next_step=advice("list the branches with `backstay list REPO --archive`"),
    )


def _require_unambiguous(found: Sequence[State], revision: int) -> None:
    """Raise an error if the revision matches more than one restore point."""
    if len({state.point.id for state in found}) < len(found):
        addresses = (fragment("--at {}", state.address(names_file=True)) for state in found)
        raise errors.Usage(
            f"revision {revision} is ambiguous because the change archive contains diverging histories with different "
            "changes at that revision",
            next_step="specify one of them: " + " or ".join(f"`{address}`" for address in addresses),
        )
    if len(found) > 1:
        several = ", ".join(f"{state.point.id} of {state.point.cluster}" for state in found[-_SHOWN:])
        raise errors.PointNotFound(
            f"revision {revision} is ambiguous: it occurs more than once in the repository, for example before and after a restore",
            why=several,
            next_step=f"specify both the backup ID and the revision, for example {found[-1].point.id}@{revision}",
        )


def _at_revision(repository: Repository, points: Sequence[Manifest], revision: int, timeline: Timeline | None) -> State:
    """Find the restore point for `revision`. First look for a backup that was taken at exactly that revision, then
    search the revision history stored in the backups, and finally search the change archive.

    If `timeline` is None, only the first of these searches is done.
    """
    known = timeline or Timeline(repository, points)
    points, locked = _by_key(known, points)
    found = known.at_revision(revision, points, only_backups=timeline is None)
    _require_unambiguous(found, revision)
    if found:
        if (other := of_other_history(points, locked, found[0].point)) is not None:
            purpose = f"check that revision {revision} is unambiguous (revision numbers can repeat after a restore)"
            raise key_needed(repository, other, purpose, at=f"{found[0].point.id}@{revision}")
        return found[0]
    if locked:
        raise key_needed(repository, locked[-1], f"look for revision {revision}")
    if known.missing_key is not None:
        raise known.missing_key
    held = [(known.facts(point).revision, point) for point in points]
    if timeline is not None:
        held += [(window.end, point) for point in points for window in timeline.after(point)]
    before = max((pair for pair in held if pair[0] < revision), key=lambda pair: pair[0], default=None)
    after = min((pair for pair in held if pair[0] > revision), key=lambda pair: pair[0], default=None)
    near = ", ".join(f"{point.id} at revision {number}" for number, point in filter(None, (before, after)))
    problem = _problem_text(known)
    step = _BACK_UP if problem else ""
    if revision in _SECONDS:
        # Suggest `--at before TIME`, which works even if no backup was taken in that exact second.
        meant = f"before {time_of(revision + 1):%Y-%m-%dT%H:%M:%S}Z"
        step = f"if this number is a Unix timestamp, use `{fragment('--at {}', meant)}`"
    raise errors.PointNotFound(
        f"no backup contains revision {revision}", why=f"nearest: {near}{problem}", next_step=step
    )


def _not_found(what: str, near: Sequence[Manifest], next_step: str = "") -> errors.BackstayError:
    nearest = ", ".join(f"{manifest.id} from {manifest.time:%Y-%m-%dT%H:%M:%S}Z" for manifest in near)
    return errors.PointNotFound(what, why=f"nearest: {nearest}", next_step=next_step)
