"""The tables: with the goals for who works on the speed, a section of bench/results.md for who reads."""

from collections.abc import Iterator, Sequence

from bench import surroundings
from bench.server.chart import CHART
from bench.server.goals import Reached
from bench.server.record import Record

_SCALE = {"/s": 1.0, "µs": 1e6, "ms": 1e3, "s": 1.0, "MiB": 1 / (1 << 20)}

_SECTION = """## The server

`backstay serve` and its Rust extension are compared with etcd. Both wait until each write
is on the disk. *Ratio* is our figure divided by etcd's. For rates (/s), more than 1 is better; for times and memory, less than 1.

{table}

![These ratios as a bar chart]({chart})

We measured the CPU time of a put and of a get under six loads: 16, 64 or 256 calls at a time, over one connection or sixteen.
For each kind of call, the table has the times from the load with the worst ratio.

Medians of at least {rounds} rounds; {load}. The two servers took turns at each job, and
finished their background work in between. Some jobs were measured over one connection and over sixteen: the table shows the worse
ratio. All features were on: log synced to disk, quota, leases, metrics, checkpoints.

A *checkpoint* saves the state of the store, so that the server can shorten its log. For the row about checkpoints and the row about
memory, both servers had `--snapshot-count=1000`, so that checkpoints ran all the time.

`python -m bench.server` also prints the median and the 99th percentile of each kind of call."""

_ABOUT_DETAILS = """Each column *etcd* has etcd's figure for the column to its left. *p50* is the median time of a call,
and *p99* is the 99th percentile. The jobs are:

* *put 16 over 1*: 16 puts at a time, over 1 connection. The other rows with *over* have the same form.
* *update*: updates and lists as an API server sends them, with 50 watchers.
* *watch 50*, *watch 500*: puts, while 50 or 500 watchers receive every event.
* *with mTLS*: 64 calls at a time, with certificates on both sides.
* *checkpoint*: 16 puts at a time, while checkpoints run."""

_DETAILS = (("rate", 1, ",.0f"), ("p50", 1e3, ".2f"), ("p99", 1e3, ".1f"), ("processor", 1e6, ".0f"))
_DETAIL_HEADS = ("calls/s", "etcd", "p50 ms", "etcd", "p99 ms", "etcd", "CPU µs a call", "etcd")


def goals(found: Sequence[Reached]) -> str:
    """Required and reached, side by side."""
    heads = ("job", "ours", "etcd", "required", "reached", "")
    return _table(heads, [(*_amounts(each), f"{each.goal.required:g}x", *_verdict(each)) for each in found])


def ratios(found: Sequence[Reached], other: str) -> str:
    """Ours, the side that is called `other`, and their ratio."""
    return _table(("job", "ours", other, "ratio"), [(*_amounts(each), f"{each.ratio:.2f}") for each in found])


def section(record: Record, found: Sequence[Reached]) -> str:
    """The section of bench/results.md."""
    return _SECTION.format(
        table=ratios(found, "etcd"),
        chart=CHART.name,
        load=surroundings.load(),
        rounds=record.rounds(),
    )


def details(record: Record) -> str:
    """Every cell with calls: rate, latencies, CPU time."""
    rows = [(cell, *_details(record, cell)) for cell in record.cells() if record.knows(cell, "rate")]
    if not rows:
        return ""
    table = _table(("job", *_DETAIL_HEADS), rows)
    return f"## The server's calls one by one\n\n{_ABOUT_DETAILS}\n\n{table}"


def _details(record: Record, cell: str) -> Iterator[str]:
    for figure, scale, form in _DETAILS:
        for side in ("ours", "theirs"):
            yield format(record.median(side, cell, figure) * scale, form)


def _verdict(each: Reached) -> tuple[str, str]:
    goal = each.goal
    mark = "aim reached" if each.satisfies(goal.aim) else "reached" if each.satisfies(goal.required) else "**missed**"
    return f"{each.ratio:.2f}x", mark


def _amounts(each: Reached) -> tuple[str, str, str]:
    return each.goal.what, _amount(each, each.ours), _amount(each, each.theirs)


def _amount(each: Reached, value: float) -> str:
    scaled, unit = value * _SCALE[each.goal.unit], each.goal.unit
    text = f"{scaled:,.0f}" if scaled >= 100 else f"{scaled:.1f}"
    return f"{text}{unit}" if unit == "/s" else f"{text} {unit}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(heads)} |", f"|---|{'---:|' * (len(heads) - 1)}"]
    return "\n".join((*lines, *(f"| {' | '.join(row)} |" for row in rows)))
