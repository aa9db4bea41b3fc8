"""Finds the point, and the revision of its history, that the value of `--at` refers to.

    latest                    the newest point; `latest~1` is the point before it
    before-upgrade            a tag; the newest point that has it
    5d1c9f3a77e2b014-12       an id, or an unambiguous beginning of an id
    120431                    the revision of a point, or an older revision in its history; needs an identity
    5d1c9f3a@120431           a revision of this point, or of this lineage
    2026-11-25T00:10          a time, here any time in that minute; in UTC, or with an offset (+02:00)
    2026-11-25T00:10:07       a second; if no backup was made in it, the archive may have the revision of that second
    20261125                  the day, if the revisions of all points are lower than this number
    yesterday                 the newest point of that day
    yesterday 07:00, 2h       the data at that moment; `2h` is two hours ago
    before 2026-11-25         the data at the end of the day before; also `before friday`
    before-delete:KEY         the revision before the key was deleted, if a history has this revision; else the last point
                              that has the key

If nothing matches exactly, the error names the nearest points. If the points belong to several clusters, only an id is accepted.
Otherwise a user might restore another cluster because its backup happened to be newer.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from backstay import errors
from backstay.clock import SystemClock
from backstay.formats.times import Span, read_relative, read_time
from backstay.repository import names
from backstay.repository.archive.finding import Archive, Moment
from backstay.repository.archive.windows import Window
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.tags import read_tags
from backstay.repository.points.key_history import KeyHistory, before_last_deletion, by_revision
from backstay.repository.points.reading import PointReader
from backstay.repository.points.store_keys import has_store_keys
from backstay.repository.repository import Repository
from backstay.suggest import suggest

LATEST = "latest"
_EARLIER = re.compile(r"latest~([0-9]{1,5})", re.IGNORECASE)
_BEFORE_DELETE = re.compile(r"before-delete[: ](.+)", re.DOTALL)
_ID = re.compile(r"[0-9a-f]{4,16}(-[0-9]+)?")
_REVISION_OF = re.compile(r"([0-9a-f]{4,16}(?:-[0-9]+)?)@([0-9]{1,19})")
_REVISION = re.compile(r"[0-9]{1,19}")
_SECONDS = range(1_420_070_400, 2_000_000_000)
"""A number in this range may be a time in seconds since 1970, from the years 2015 to 2033."""
_SHOWN = 3
_BACK_UP = (
    "run `backstay backup` on the host that keeps the archive, because this host may still have the missing changes"
)
_SOON = timedelta(seconds=30)
_MOST_OFFSET = timedelta(hours=14)
"""No time zone is further ahead of UTC."""
_MOST_NAMED = 10


class Chosen(NamedTuple):
    """A point, and a revision in its history. `revision` is None if the point's own revision was chosen."""

    point: Manifest
    revision: int | None = None


class ArchivedChoice(Chosen):
    """A revision that is newer than the point, and that the archive has. `archive.moments.open_chosen` reads it."""

    window: Window

    @classmethod
    def of(cls, moment: Moment) -> ArchivedChoice:
        """The choice of a moment."""
        chosen = cls(moment.window.point, moment.revision)
        chosen.window = moment.window
        return chosen


def choose(
    repository: Repository,
    points: Sequence[Manifest],
    wanted: str,
    *,
    within_history: bool = True,
    now: datetime | None = None,
) -> Chosen:
    """Find `wanted` among `points`, which are oldest first. Older revisions are considered only if `within_history`.

    Raises `POINT_NOT_FOUND`, `USAGE`, and `KEY_UNAVAILABLE` where an identity is needed.
    """
    if not points:
        raise errors.POINT_NOT_FOUND.error(
            "the repository has no backups yet", next_step="make a backup with `backstay backup REPO`"
        )
    archive = Archive(repository, points) if within_history else None
    wanted, now = wanted.strip(), now or SystemClock().now()
    if found := _REVISION_OF.fullmatch(wanted):
        return _at_revision(repository, _with_id(points, found[1]), int(found[2]), archive)
    if wanted.lower() == LATEST:
        return Chosen(_of_one_cluster(points)[-1])
    if found := _EARLIER.fullmatch(wanted):
        return _earlier(_of_one_cluster(points), int(found[1]))
    if found := _BEFORE_DELETE.fullmatch(wanted):
        return _before_delete(repository, _of_one_cluster(points), found[1], archive)
    if _REVISION.fullmatch(wanted):
        if (day := _day(wanted)) and int(wanted) > max(facts_of(repository, each).revision for each in points):
            return _at_time(_of_one_cluster(points), wanted, day, archive, now)
        return _at_revision(repository, _of_one_cluster(points), int(wanted), archive)
    if span := _span(wanted):
        return _at_time(_of_one_cluster(points), wanted, span, archive, now)
    return _named(repository, points, wanted, archive, now)


def choose_point(repository: Repository, points: Sequence[Manifest], wanted: str) -> Manifest:
    """Find a point. Older revisions in the history of a point are not considered. Raises as `choose` does."""
    return choose(repository, points, wanted, within_history=False).point


def _named(
    repository: Repository, points: Sequence[Manifest], wanted: str, archive: Archive | None, now: datetime
) -> Chosen:
    """The point that `wanted` names by its tag, its id or its time."""
    tagged = _tagged(repository, points, wanted) if wanted else []
    if tagged:
        return Chosen(_of_one_cluster(tagged)[-1])
    span = _span(wanted, lambda text: read_relative(text, now))
    if _ID.fullmatch(wanted) and (span is None or any(each.lineage.startswith(wanted) for each in points)):
        return Chosen(_with_id(points, wanted)[-1])
    if span is not None:
        meant = f"{span.begin:%Y-%m-%d}" if span.length >= timedelta(days=1) else f"{span.begin:%Y-%m-%d %H:%M} UTC"
        named = f"{wanted} ({meant})" if span.length else meant
        return _at_time(_of_one_cluster(points), named, span, archive, now)
    raise errors.USAGE.error(
        f"no backup has the name `{wanted}`",
        next_step="write `latest`, `latest~1` for the second newest backup, a tag or an id from "
        "`backstay list REPO`, a revision, `yesterday`, or a time such as 2026-11-25T00:10",
    )


def _earlier(points: Sequence[Manifest], count: int) -> Chosen:
    """The point `count` points before the newest."""
    if count >= len(points):
        raise errors.POINT_NOT_FOUND.error(
            f"the repository has only {len(points)} {'backup' if len(points) == 1 else 'backups'}",
            why=f"`latest~{count}` means the backup {count} before the newest",
        )
    return Chosen(points[-1 - count])


def _of_one_cluster(points: Sequence[Manifest]) -> Sequence[Manifest]:
    """Return `points`, or raise `USAGE` if they belong to several clusters."""
    clusters = sorted({each.cluster for each in points})
    if len(clusters) > 1:
        raise errors.USAGE.error(
            f"the repository has backups of {len(clusters)} clusters, so you must choose a cluster",
            why=", ".join(clusters[:_MOST_NAMED]),
            next_step="add --cluster NAME, or give the id of a backup",
        )
    return points


def _tagged(repository: Repository, points: Sequence[Manifest], wanted: str) -> list[Manifest]:
    """The points with the tag `wanted`, oldest first. A point gets its tags when it is made, or later."""
    given = {point for tag in read_tags(repository) if tag.text == wanted for point in tag.points}
    return [each for each in points if each.id in given or wanted in _own_tags(repository, each)]


def _own_tags(repository: Repository, point: Manifest) -> Sequence[str]:
    try:
        return facts_of(repository, point).tags
    except errors.BackstayError as problem:
        if problem.kind is not errors.KEY_UNAVAILABLE:
            raise
        return ()


def _before_delete(repository: Repository, points: Sequence[Manifest], key: str, archive: Archive | None) -> Chosen:
    sought = key.encode("utf-8", "surrogateescape")
    if archive is not None and (found := _deleted_since(repository, archive, sought)):
        return _chosen(found)
    history = KeyHistory(repository, sought)
    stored = {blob.name: blob.size for blob in repository.store.list(names.RUNS)}
    for number, point in enumerate(reversed(points)):
        reader = PointReader(repository, point, stored)
        if history.exists(reader):
            if number == 0:
                raise errors.POINT_NOT_FOUND.error(
                    f"the key `{key}` was not deleted",
                    why="the newest backup contains the key",
                    next_step="restore the newest backup with `--at latest`",
                )
            return Chosen(point)
        if archive is None:
            continue
        window = archive.ending_at(point)
        floor = reader.facts.compact_revision
        before = history.last_existed(reader, floor if window is None else min(window.start, floor))
        if before is not None:
            own = [each for each in points if each.lineage == point.lineage]
            return _at_revision(repository, own[: own.index(point) + 1], before, archive)
    raise errors.POINT_NOT_FOUND.error(
        f"no backup contains the key `{key}`",
        next_step="check the name of the key: `backstay keys REPO` lists the keys of the newest backup",
    )


def _deleted_since(repository: Repository, archive: Archive, key: bytes) -> Moment | None:
    """The moment before the deletion of `key`, if it was deleted after the newest backup."""
    for window in archive.behind_last(archive.points) if archive.exists else ():
        after = sorted((record for each in window.batches for record in each.reader.of_key(key)), key=by_revision)
        if not after or not after[-1].tombstone:
            continue
        before = PointReader(repository, window.point).newest(key)
        revision = before_last_deletion([*(() if before is None else (before,)), *after], window.start)
        if revision is not None:
            return Moment(window, revision)
    return None


def _with_id(points: Sequence[Manifest], wanted: str) -> list[Manifest]:
    """The points of one lineage whose id begins with `wanted`."""
    lineage, _, number = wanted.partition("-")
    fitting = [each for each in points if each.lineage.startswith(lineage) and number in ("", str(each.sequence))]
    if len({each.lineage for each in fitting}) == 1:
        return fitting
    raise _not_found(
        f"`{wanted}` matches several backups" if fitting else f"no backup has the id `{wanted}`",
        (fitting or points)[-3:],
    )


def _day(wanted: str) -> Span | None:
    """The day that `wanted` means if it has eight digits, such as 20261125; None for other numbers."""
    try:
        return read_time(f"{wanted[:4]}-{wanted[4:6]}-{wanted[6:]}") if len(wanted) == len("20261125") else None
    except ValueError:
        return None


def _span(wanted: str, read: Callable[[str], Span | None] = read_time) -> Span | None:
    try:
        return read(wanted)
    except ValueError as problem:
        raise errors.USAGE.error(f"`{wanted}` is not a valid time", why=str(problem)) from problem


def _at_time(points: Sequence[Manifest], wanted: str, span: Span, archive: Archive | None, now: datetime) -> Chosen:
    begin, width = span
    step = ""
    if begin > now + _MOST_OFFSET:
        step = "this time is in the future: check the date"
    elif begin > now:
        step = f"a time without an offset is in UTC, where it is now {now:%H:%M}; for a local time, add the offset, as in +02:00"
    if not width and (before := [each for each in points if each.time <= begin]):
        since = Span(before[-1].time, begin - before[-1].time)
        later = archive.at_time(since) if archive is not None and archive.exists else None
        return Chosen(before[-1]) if later is None else _chosen(later)
    fitting = [each for each in points if begin <= each.time < begin + width]
    if fitting:
        return Chosen(fitting[-1])
    if archive is not None and archive.exists:
        if found := archive.at_time(span):
            return _chosen(found)
        neighbours = archive.neighbours(span)
        near = [f"{each:%Y-%m-%dT%H:%M:%S}Z" for each in neighbours if each is not None]
        if archive.problem:
            step = step or _BACK_UP
        elif neighbours[1] is None and begin <= now <= begin + _SOON:
            step = "wait ten seconds and try again: the newest changes are still on their way into the archive"
        step = step or f"choose one of these times: `{suggest('--at {}', near[0])}`"
        raise errors.POINT_NOT_FOUND.error(
            f"neither a backup nor the archive covers the time {wanted}",
            why=f"nearest: {', '.join(near)}{archive.problem}",
            next_step=step,
        )
    around = [
        *[each for each in points if each.time < begin][-1:],
        *[each for each in points if each.time >= begin][:1],
    ]
    if not step:
        side = "last backup before" if around[0].time < begin else "first backup after"
        step = f"for the {side} this time, write `{suggest('--at {}', around[0].id)}`"
    raise _not_found(f"there is no backup {'of' if width else 'before'} {wanted}", around, step)


def _chosen(moment: Moment) -> Chosen:
    window = moment.window
    return Chosen(window.point) if moment.revision == window.start else ArchivedChoice.of(moment)


def _at_revision(repository: Repository, points: Sequence[Manifest], revision: int, archive: Archive | None) -> Chosen:
    """The point with this revision, otherwise the first point whose history contains it, otherwise the moment in the archive."""
    known = [(facts_of(repository, each), each) for each in points]
    histories = _histories(known)
    exact = [each for facts, each in known if facts.revision == revision]
    within = [each for facts, each in known if max(1, facts.compact_revision) <= revision < facts.revision]
    if exact:
        _refuse_several([*within, *exact, *_in_other_lineages(archive, known, revision, exact)], revision, histories)
        return Chosen(exact[-1])
    if within and archive is not None:
        _refuse_several([*within, *_in_other_lineages(archive, known, revision, within)], revision, histories)
        return Chosen(within[0], revision)
    held, problem = [(facts.revision, each) for facts, each in known], ""
    if archive is not None and archive.exists:
        windows = archive.behind_last([each for facts, each in known if facts.revision < revision])
        moments = [Moment(each, revision) for each in windows if revision <= each.end]
        if moments:
            _refuse_several([each.window.point for each in moments], revision, histories)
            return _chosen(moments[-1])
        held += [(each.end, each.point) for each in windows]
        problem = archive.problem
    before = max((pair for pair in held if pair[0] < revision), key=lambda pair: pair[0], default=None)
    after = min((pair for pair in held if pair[0] > revision), key=lambda pair: pair[0], default=None)
    near = ", ".join(f"{each.id} at revision {number}" for number, each in filter(None, (before, after)))
    step = _BACK_UP if problem else ""
    if revision in _SECONDS:
        moment = datetime.fromtimestamp(revision, UTC)
        meant = f"before {moment + timedelta(seconds=1):%Y-%m-%dT%H:%M:%S}"  # needs no backup in this very second
        step = f"if this number is a time in seconds, write `{suggest('--at {}', meant)}`"
    raise errors.POINT_NOT_FOUND.error(
        f"there is no backup of revision {revision}", why=f"nearest: {near}{problem}", next_step=step
    )


def _in_other_lineages(
    archive: Archive | None, known: Sequence[tuple[PointFacts, Manifest]], revision: int, found: Sequence[Manifest]
) -> list[Manifest]:
    """The last backups of other lineages than those of `found`, if the archive has `revision` after them.

    Stores that encrypt their values are left out. A new key begins a lineage there too, but the changes stay the same.
    """
    lineages = {each.lineage for each in found}
    others = [
        each
        for facts, each in known
        if facts.revision < revision and each.lineage not in lineages and not has_store_keys(facts.source)
    ]
    if not others or archive is None or not archive.exists:
        return []
    return [each.point for each in archive.behind_last(others) if revision <= each.end]


def _histories(known: Sequence[tuple[PointFacts, Manifest]]) -> Mapping[str, tuple[str, int]]:
    """The history that each point belongs to, by the id of the point.

    A writer that has lost its memory continues the newest lineage, even if the cluster was restored meanwhile. So a lineage can
    contain several histories. A new history begins at a point that has a lower revision than the point before it, or the same
    revision with a different state, or a different cluster id.
    """
    found: dict[str, tuple[str, int]] = {}
    before: dict[str, tuple[PointFacts, int]] = {}
    for facts, each in sorted(known, key=lambda pair: (pair[1].lineage, pair[1].sequence)):
        number = 0
        if each.lineage in before:
            earlier, number = before[each.lineage]
            ids = {facts.source.get("cluster"), earlier.source.get("cluster")} - {None}
            same = facts.revision == earlier.revision and facts.state_digest != earlier.state_digest
            number += facts.revision < earlier.revision or same or len(ids) > 1
        before[each.lineage] = facts, number
        found[each.id] = each.lineage, number
    return found


def _refuse_several(points: Sequence[Manifest], revision: int, histories: Mapping[str, tuple[str, int]]) -> None:
    """Raise `POINT_NOT_FOUND` if several histories have this revision, because their data may differ."""
    last = {histories[each.id]: each for each in points}
    if len(last) > 1:
        several = ", ".join(f"{each.id} of {each.cluster}" for each in list(last.values())[-_SHOWN:])
        raise errors.POINT_NOT_FOUND.error(
            f"revision {revision} is ambiguous: several backups have different data under this number",
            why=several,
            next_step=f"write the id of a backup and the revision, for example {points[-1].id}@{revision}, "
            "or add --cluster NAME",
        )


def _not_found(what: str, near: Sequence[Manifest], next_step: str = "") -> errors.BackstayError:
    nearest = ", ".join(f"{each.id} of {each.time:%Y-%m-%dT%H:%M:%S}Z" for each in near)
    return errors.POINT_NOT_FOUND.error(what, why=f"nearest: {nearest}", next_step=next_step)
