"""The picture for README: one bar a job, as long as ours is better than etcd; etcd itself is the line at 1."""

from collections.abc import Sequence
from html import escape
from pathlib import Path

from bench.document import RESULTS
from bench.server.goals import Reached

CHART = RESULTS.with_name("results.svg")

_WIDTH, _LABELS, _VALUES = 760, 210, 60
_ROW, _BAR, _HEAD, _FOOT = 26, 16, 44, 12
_STYLE = """
    text { font: 14px system-ui, sans-serif; fill: #1f2328 }
    .title { font-weight: 600 }
    .ahead { fill: #1a7f64 } .behind { fill: #b35900 } .etcd { stroke: #59636e; stroke-dasharray: 4 3 } .note { fill: #59636e }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc } .ahead { fill: #3fb68b } .behind { fill: #d98e48 } .etcd { stroke: #9198a1 } .note { fill: #9198a1 }
    }
"""


def write(found: Sequence[Reached], peer: str, path: Path = CHART) -> None:
    """Draw the goals that have a bar."""
    path.write_text(draw(found, peer))


def draw(found: Sequence[Reached], peer: str) -> str:
    """The chart as SVG. A time that is half of etcd's makes the same bar as a rate that is twice as high."""
    bars = [(each.goal.bar, _times_better(each)) for each in found if each.goal.bar]
    scale = (_WIDTH - _LABELS - _VALUES) / max((better for _, better in bars), default=1.0)
    scale = min(scale, (_WIDTH - _LABELS - _VALUES) / 1.25)
    height = _HEAD + _ROW * len(bars) + _FOOT
    title = f"backstay serve, times as good as {peer}"
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {height}" role="img" aria-label="{escape(title)}">',
        f"  <style>{_STYLE}  </style>",
        f'  <text class="title" x="0" y="18">{escape(title)}</text>',
        f'  <text class="note" x="{_LABELS + scale:.0f}" y="36" text-anchor="middle">etcd</text>',
    ]
    for number, (name, better) in enumerate(bars):
        top = _HEAD + _ROW * number
        middle, length = top + _BAR / 2 + 5, better * scale
        kind = "ahead" if better >= 1 else "behind"
        lines += [
            f'  <text x="{_LABELS - 10}" y="{middle:.0f}" text-anchor="end">{escape(name)}</text>',
            f'  <rect class="{kind}" x="{_LABELS}" y="{top}" width="{length:.0f}" height="{_BAR}" rx="2"/>',
            f'  <text x="{_LABELS + length + 8:.0f}" y="{middle:.0f}">{better:.1f}</text>',
        ]
    line = f'x1="{_LABELS + scale:.0f}" x2="{_LABELS + scale:.0f}" y1="{_HEAD - 4}" y2="{height - _FOOT}"'
    return "\n".join((*lines, f'  <line class="etcd" {line}/>', "</svg>", ""))


def _times_better(each: Reached) -> float:
    return each.ratio if each.goal.wants_more else 1 / each.ratio
