"""Sizes in etcd: tiles by kind, split into existing objects and old versions, and the commands that shrink the database."""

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
"""The height of the picture, as a share of its usual width."""


class Room(NamedTuple):
    """The database file beside its quota. `share` is the used part of the quota, from 0 to 1; None without a quota."""

    share: float | None
    text: str
    growth: str


class Part(NamedTuple):
    """A kind with its tile. `is_large`: the tile has room for text."""

    name: str
    share: Share
    tile: Tile
    part: float
    """The part of all bytes in etcd that belongs to this kind, from 0 to 1."""
    old: float
    """The part of this kind's bytes that belongs to old versions, from 0 to 1."""
    target: str
    is_large: bool


def page(visit: Visit) -> Answer:
    """The page `/CLUSTER/size`."""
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
    """What is left until the quota. `backups` show how fast the file grows."""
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
    """How fast the file grows, and when it reaches `limit`; empty if the backups have too few sizes."""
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
    """The kind without its group, or the folder of other keys."""
    return name if name.endswith("/") else name.partition(".")[0]


def _target(visit: Visit, name: str, share: Share) -> str:
    """The list of the objects or keys that a tile stands for; empty if no list has exactly these."""
    if name.endswith("/"):
        return visit.link("keys", prefix=name) if share.live else ""  # that list would show the deleted keys
    is_kind = visit.dataset.has_objects and name not in SPECIAL and " " not in name
    return visit.link("objects", kind=name, sort="-Bytes") if is_kind else ""
