"""The Size page, which shows etcd's storage usage as a treemap by kind, split into current objects and old versions. It
also lists the commands that shrink the database.
"""

from collections.abc import Sequence
from datetime import timedelta
from typing import NamedTuple

from backstay.console.backup_list import Backup
from backstay.console.charts import Tile, tiles
from backstay.console.request_context import Visit
from backstay.console.responses import Answer, Output
from backstay.console.text_format import span
from backstay.console.time_scale import ruler_of
from backstay.errors.suggest import OWN, suggest
from backstay.kube.objects.usage import Share, Usage, usage_of
from backstay.kube.resources import SPECIAL
from backstay.store.quota import DEFAULT_QUOTA_BYTES
from backstay.text.values import size_text

_ROWS = 12
_TILES = 24
_LARGEST = 8
_HEIGHT = 0.34
"""The height of the treemap as a fraction of its typical width."""


class Room(NamedTuple):
    """The size of the database file relative to its quota. `share` is the fraction of the quota in use (0 to 1), or
    None if there is no quota.
    """

    share: float | None
    text: str
    growth: str


class Part(NamedTuple):
    """A resource kind and its tile in the treemap. `is_large` is true if the tile is large enough for a label."""

    name: str
    share: Share
    tile: Tile
    part: float
    """The fraction of etcd's data that this kind occupies, from 0 to 1."""
    old: float
    """The fraction of this kind's data that is occupied by old versions, from 0 to 1."""
    target: str
    is_large: bool


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/size`."""
    words = visit.command("kube", "top", "SOURCE")
    if form := visit.given("as"):
        return Output(words, form, f"size.{form}")
    with visit.state() as state:
        visit.dataset.has_objects = state.has_objects
        name = visit.dataset.name, visit.moment.at, visit.moment.revision, state.version, "size"
        usage, file_bytes, quota = visit.cache.remembered(
            name,
            lambda: (
                usage_of(state.objects, 10_000),
                state.objects.source.file_size,
                visit.site.quota(visit.dataset, state.objects),
            ),
        )
        ruler = ruler_of(visit, state)
    heading = _heading(usage)
    return visit.page(
        "size.html", heading, current="size", ruler=ruler, words=words, moment=visit.moment, revision=usage.revision,
        heading=heading, usage=usage, largest=usage.largest[:_LARGEST], parts_of=_parts(visit, usage),
        rows=_ROWS, busiest=usage.most_written[:1],
        file_bytes=file_bytes, room=room_of(file_bytes, quota, visit.site.backups(visit.dataset)),
        compaction=suggest(OWN, "backstay ctl compaction {}", usage.revision),
    )  # fmt: skip


def room_of(file_bytes: int, quota: int | None, backups: Sequence[Backup]) -> Room:
    """Describe how much of the quota the database file uses. The growth rate is estimated from `backups`."""
    limit = DEFAULT_QUOTA_BYTES if quota is None else quota
    if not limit:
        return Room(
            None, f"The database file size is {size_text(file_bytes)}. This etcd has no quota.", _growth(backups, None)
        )
    usual = (
        ""
        if quota is not None
        else " This figure is etcd’s default quota, because the configured quota could not be determined."
    )
    text = (
        f"The database file size is {size_text(file_bytes)}. When it reaches {size_text(limit)}, etcd will reject new "
        f"data.{usual}"
    )
    return Room(min(1.0, file_bytes / limit), text, _growth(backups, limit))


def _growth(backups: Sequence[Backup], limit: int | None) -> str:
    """Describe how fast the database file is growing and when it will reach `limit`. Return an empty string if the
    backups do not provide enough data.
    """
    known = [backup for backup in backups if backup.file_bytes]
    if len(known) < 2 or known[-1].time - known[0].time < timedelta(hours=1):
        return ""
    first, last = known[0], known[-1]
    length, more = last.time - first.time, (last.file_bytes or 0) - (first.file_bytes or 0)
    text = (
        f"The size went from {size_text(first.file_bytes or 0)} to {size_text(last.file_bytes or 0)} in {span(length)}."
    )
    if more <= 0:
        return f"{text} It is not growing."
    if limit is None:
        return text
    left = (limit - (last.file_bytes or 0)) / more * (length / timedelta(days=1))
    when = "more than ten years" if left > 3650 else span(timedelta(days=max(0.0, left)))
    return f"{text} At this rate, it will reach the quota in {when}."


def _heading(usage: Usage) -> str:
    old = usage.total.history_bytes / max(1, usage.total_bytes)
    if old >= 0.5:
        return f"Old versions account for {old:.0%} of etcd’s data"
    if not usage.kinds:
        return "etcd is empty"
    name, share = usage.kinds[0]
    return f"{(share.live_bytes + share.history_bytes) / max(1, usage.total_bytes):.0%} of etcd’s data is used by {_label(name)}"


def _parts(visit: Visit, usage: Usage) -> list[Part]:
    kinds = [*usage.kinds[:_TILES]]
    if rest := usage.kinds[_TILES:]:
        sums = [sum(numbers) for numbers in zip(*(share for _, share in rest), strict=True)]
        kinds.append(("all other kinds", Share(*sums)))
    sizes = [share.live_bytes + share.history_bytes for _, share in kinds]
    order = sorted(range(len(kinds)), key=lambda position: -sizes[position])
    rectangles = dict(zip(order, tiles([sizes[position] for position in order], 1.0, _HEIGHT), strict=True))
    found = []
    for index, (name, share) in enumerate(kinds):
        size, tile = max(1, sizes[index]), rectangles[index]
        found.append(
            Part(_label(name), share, tile, size / max(1, usage.total_bytes), share.history_bytes / size,
                 _target(visit, name, share), tile.width > 0.09 and tile.height > 0.11)
        )  # fmt: skip
    return found


def _label(name: str) -> str:
    """Return the tile label: the kind without its API group, or the directory for non-Kubernetes keys."""
    return name if name.endswith("/") else name.partition(".")[0]


def _target(visit: Visit, name: str, share: Share) -> str:
    """Return the URL that lists the objects or keys represented by a tile, or an empty string if no list matches the
    tile exactly.
    """
    if name.endswith("/"):
        # Do not link to a prefix whose keys have all been deleted. The Keys page would list the deleted keys, which
        # would not match the tile.
        return visit.link("keys", prefix=name) if share.live else ""
    is_kind = visit.dataset.has_objects and name not in SPECIAL and " " not in name
    return visit.link("objects", kind=name, sort="-Bytes") if is_kind else ""
