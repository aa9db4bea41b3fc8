"""Computes the geometry of the console's charts: the ruler, the backup timeline and the treemap on the size page.

Positions are percentages, so a chart scales with the page while its text does not. All tick marks form a single SVG
path in a 1000-unit-wide view, so a thousand backups take only about 10 kB.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from backstay.backups.agent.gaps import Span

_WIDTH = 1000
_MOST_LABELS = 15
_MOST_TICKS = 400
_STEPS = [timedelta(hours=hours) for hours in (1, 3, 6, 12, 24, 48, 24 * 7, 24 * 14, 24 * 30, 24 * 90, 24 * 365)]


class Label(NamedTuple):
    """An axis label. Narrow windows show only the labels marked as important."""

    x: str
    text: str
    is_important: bool

    @property
    def room(self) -> float:
        """The space to the right of the label, as a percentage of the chart's width."""
        return 100 - float(self.x.removesuffix("%"))


class Hole(NamedTuple):
    """A gap on the time axis, during which there were no backups or no history was recorded."""

    x: str
    width: str
    begin: datetime
    end: datetime
    is_unknown: bool


class Flag(NamedTuple):
    """A marker for a selected point on the ruler. `share` is its position, from 0 to 1."""

    share: float
    name: str = ""
    """The name of the URL parameter that holds this marker's position, or an empty string if the user cannot move the marker."""
    text: str = ""

    @property
    def x(self) -> str:
        """The marker's position as a percentage."""
        return percent(self.share)


class Ruler(NamedTuple):
    """The time or revision axis at the top of a page, with markers for the points being viewed."""

    ticks: str
    """The SVG path of the tick marks."""
    labels: tuple[Label, ...]
    holes: tuple[Hole, ...]
    ends: tuple[float, float]
    """The values at the two ends of the axis, as Unix timestamps or revisions."""
    flags: tuple[Flag, ...]
    span: tuple[str, str] | None
    """The position and width of the range between two markers, or None if there is only one marker."""
    time: datetime | None = None
    """The estimated time of the displayed revision. It is used when no timestamp was recorded for that revision."""


class Scale(NamedTuple):
    """A time axis that converts times to horizontal positions."""

    begin: datetime
    end: datetime

    @classmethod
    def of(cls, times: Sequence[datetime]) -> Scale:
        """Return a scale that covers all `times`, with a small margin at each end."""
        room = max((times[-1] - times[0]) / 100, timedelta(minutes=1))
        return cls(times[0] - room, times[-1] + room)

    def share(self, time: datetime) -> float:
        """Return the position of `time` as a fraction from 0 to 1."""
        return min(1.0, max(0.0, (time - self.begin) / (self.end - self.begin)))

    def x(self, time: datetime) -> str:
        """Return the position of `time` as a percentage."""
        return percent(self.share(time))

    def labels(self) -> Iterator[Label]:
        """Yield the axis labels, which are dates, or times of day if the scale is short."""
        length = self.end - self.begin
        step = next((interval for interval in _STEPS if length / interval <= _MOST_LABELS), _STEPS[-1])
        midnight = self.begin.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
        count = 0
        while (time := midnight + count * step) < self.end:
            if time >= self.begin:
                is_first = not time.hour
                text = f"{time.day} {time:%b}" if is_first else f"{time:%H:%M}"
                yield Label(self.x(time), text, count % 4 == 0)
            count += 1


def percent(share: float) -> str:
    """Format a fraction as a percentage, such as `33.333%`."""
    return f"{share * 100:.3f}%"


def holes(spans: Iterable[Span], scale: Scale) -> Iterator[Hole]:
    """Yield the visible part of each gap in `spans`, clipped to the scale."""
    for begin, end, is_unknown in spans:
        if width := scale.share(end) - scale.share(begin):
            yield Hole(scale.x(begin), percent(width), begin, end, is_unknown)


def marks(shares: Iterable[float], top: float, height: float = 0) -> str:
    """Return an SVG path with a mark at each position: a vertical line, or a dot if `height` is 0."""
    offsets = dict.fromkeys(round(share * _WIDTH, 1) for share in shares)
    return "".join(f"M{offset:g} {top:g}{f'v{height:g}' if height else 'h.01'}" for offset in offsets)


def ruler_of_times(times: Sequence[datetime], moments: Sequence[datetime], spans: Iterable[Span]) -> Ruler:
    """Return the time axis (ruler) that the console shows for a repository, with one tick mark per backup."""
    scale = Scale.of(times)
    return _ruler(
        marks(map(scale.share, times), 0, 8),
        tuple(scale.labels()),
        tuple(hole for hole in holes(spans, scale) if not hole.is_unknown),
        (scale.begin.timestamp(), scale.end.timestamp()),
        list(map(scale.share, moments)),
    )


def ruler_of_revisions(first: int, last: int, revisions: Sequence[int]) -> Ruler:
    """Return the ruler for a source without timestamps, using revisions as the axis with evenly spaced tick marks."""
    length = max(1, last - first)
    wide = next(10**power for power in range(20) if length / 10**power <= _MOST_LABELS)
    small = max(1, wide // 10 if length / max(1, wide // 10) <= _MOST_TICKS else wide)
    numbers = range(-(-first // wide) * wide, last + 1, wide)
    labels = tuple(
        Label(percent((number - first) / length), f"{number:,}", not number // wide % 3) for number in numbers
    )
    ticks = marks(((tick - first) / length for tick in range(-(-first // small) * small, last + 1, small)), 0, 8)
    return _ruler(
        ticks, labels, (), (first, last), [min(1.0, max(0.0, (revision - first) / length)) for revision in revisions]
    )


def _ruler(
    ticks: str, labels: tuple[Label, ...], empty: tuple[Hole, ...], ends: tuple[float, float], flags: Sequence[float]
) -> Ruler:
    between = (percent(min(flags)), percent(max(flags) - min(flags))) if len(flags) > 1 else None
    return Ruler(ticks, labels, empty, ends, tuple(map(Flag, flags)), between)


class Timeline(NamedTuple):
    """A chart of the number of keys over time, with a dot for each backup."""

    area: str
    """The SVG path of the filled area, or an empty string if the key counts are unknown."""
    line: str
    grid: tuple[tuple[float, int], ...]
    """The y coordinate and key count of each horizontal grid line."""
    labels: tuple[Label, ...]
    holes: tuple[Hole, ...]
    scale: Scale


def timeline(
    times: Sequence[datetime], keys: Sequence[int | None], spans: Iterable[Span], *, top: float, bottom: float
) -> Timeline:
    """Build the key count chart between the y coordinates `top` and `bottom`. `times` must be sorted."""
    scale = Scale.of(times)
    known = [(scale.share(time) * _WIDTH, count) for time, count in zip(times, keys, strict=True) if count is not None]
    highest = max((count for _, count in known), default=0) * 1.1 or 1
    steps = [(x, bottom - count / highest * (bottom - top)) for x, count in known]
    line = "".join(
        f"{'H' if number else 'M'}{x:.1f}{'V' if number else ' '}{y:.1f}" for number, (x, y) in enumerate(steps)
    )
    line += f"H{_WIDTH}" if steps else ""
    area = f"{line}V{bottom:g}H{steps[0][0]:.1f}Z" if steps else ""
    unit = next(size * 10**power for power in range(20) for size in (1, 2, 5) if highest / (size * 10**power) <= 3)
    grid = tuple(
        (round(bottom - tick / highest * (bottom - top), 1), tick) for tick in range(unit, int(highest) + 1, unit)
    )
    return Timeline(area, line, grid if known else (), tuple(scale.labels()), tuple(holes(spans, scale)), scale)


class Tile(NamedTuple):
    """A rectangle in the size page's treemap. Its position and size are fractions of the chart."""

    x: float
    y: float
    width: float
    height: float


def tiles(sizes: Sequence[float], width: float = 1.0, height: float = 0.5) -> list[Tile]:
    """Lay out a squarified treemap with areas proportional to `sizes`, which must be sorted largest first.

    `width` and `height` set the chart's aspect ratio. The tiles' positions and sizes are returned as fractions of the
    chart.
    """
    total = sum(sizes) or 1
    areas = [size / total * width * height for size in sizes]
    found: list[Tile] = []
    x, y, wide, high = 0.0, 0.0, width, height
    while areas:
        side = min(wide, high) or 1e-9
        count = 1
        while count < len(areas) and _worst(areas[: count + 1], side) <= _worst(areas[:count], side):
            count += 1
        row, areas = areas[:count], areas[count:]
        thickness = sum(row) / side
        at = 0.0
        for area in row:
            length = area / thickness if thickness else 0
            tile = Tile(x, y + at, thickness, length) if wide >= high else Tile(x + at, y, length, thickness)
            found.append(Tile(tile.x / width, tile.y / height, tile.width / width, tile.height / height))
            at += length
        if wide >= high:
            x, wide = x + thickness, wide - thickness
        else:
            y, high = y + thickness, high - thickness
    return found


def _worst(row: Sequence[float], side: float) -> float:
    """Return the worst aspect ratio among the tiles in `row`."""
    total = sum(row) or 1e-12
    return max(side * side * row[0] / (total * total), total * total / (side * side * max(row[-1], 1e-12)))
