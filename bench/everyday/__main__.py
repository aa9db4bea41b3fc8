"""Time every command, the library and the main console pages: `python -m bench.everyday [--only PATTERN] [--write]`."""

import argparse
import re
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from bench import surroundings
from bench.document import publish
from bench.everyday import console_pages
from bench.everyday.comparisons import COMPARISONS, Comparison
from bench.everyday.rows import COMMANDS, LIBRARY, NOT_TIMED
from bench.everyday.site import Site, started
from bench.measure import BenchFailed, Measurement

_FACTOR = 10
_MOST_GROWTH = 12
_MISSED = " (missed)"
_FAILED = "failed"
_ROWS: dict[str, Callable[[Site], Measurement]] = {
    **{name: partial(Site.measure, row=row) for name, row in (COMMANDS | LIBRARY).items()},
    **{name: partial(console_pages.measure, page=page) for name, page in console_pages.PAGES.items()},
}


def main(arguments: Sequence[str]) -> int:
    """Print the tables. The exit status is 1 if a row failed or missed its target."""
    parser = argparse.ArgumentParser(prog="python -m bench.everyday", description=__doc__)
    parser.add_argument(
        "--only", default="", metavar="PATTERN", help="only rows whose name matches this regular expression"
    )
    parser.add_argument("--namespaces", type=int, default=20, help="the number of cloned namespaces in the small store")
    parser.add_argument("--write", action="store_true", help="put the results into bench/results.md")
    chosen = parser.parse_args(arguments)
    if chosen.write and chosen.only:
        parser.error("--write needs all rows, so it cannot be combined with --only")
    if not any(re.search(chosen.only, name) for name in (*_ROWS, *COMPARISONS)):
        parser.error(f"no row matches {chosen.only!r}")
    lines = []
    with (
        tempfile.TemporaryDirectory(prefix="backstay-bench-") as directory,
        started(Path(directory, "small"), chosen.namespaces) as small,
        started(Path(directory, "large"), _FACTOR * chosen.namespaces) as large,
    ):
        for line in _document(small, large, chosen.only):
            print(line, flush=True)
            lines.append(line)
    if chosen.write:
        publish("everyday", "\n".join(lines))
    return int(any(_MISSED in line or f"| {_FAILED} |" in line for line in lines))


def _document(small: Site, large: Site, pattern: str) -> Iterator[str]:
    yield "## Everyday commands\n"
    yield (
        f"Both stores contain a real Kubernetes 1.34 cluster and clones of one of its namespaces, with 280 objects each. "
        f"The small store has {_describe(small)}, and the large store has {_describe(large)}. "
        "Times are CPU seconds, including start-up, and memory is peak private memory in MiB. "
        f"Growth is the large store's figure divided by the small store's; the target is at most {_MOST_GROWTH}.\n"
    )
    yield "| what | CPU, small | CPU, large | growth | memory, small | memory, large | growth |\n|---|" + "---:|" * 6
    for name, measure in _ROWS.items():
        if re.search(pattern, name):
            yield _line(name, partial(_growth_cells, measure, small, large))
    yield "\n| ratio of CPU time, on the large store | first | second | ratio | target |\n|---|" + "---:|" * 4
    for name, comparison in COMPARISONS.items():
        if re.search(pattern, name):
            yield _line(name, partial(_ratio_cells, comparison, large))
    yield f"\nEach row of the first table is a single run; {surroundings.load()}."
    if not pattern:
        yield "\nThese commands are not timed:\n"
        for reason in dict.fromkeys(NOT_TIMED.values()):
            yield f"* {', '.join(f'`{name}`' for name in NOT_TIMED if NOT_TIMED[name] == reason)}: {reason}"


def _describe(site: Site) -> str:
    return f"{site.clones} clones ({site.snapshot.stat().st_size >> 20} MiB)"


def _line(name: str, cells: Callable[[], list[str]]) -> str:
    try:
        return f"| {' | '.join((name, *cells()))} |"
    except BenchFailed as failure:
        print(failure, file=sys.stderr)
        return f"| {name} | {_FAILED} |"


def _growth_cells(measure: Callable[[Site], Measurement], small: Site, large: Site) -> list[str]:
    first = measure(small)
    second = measure(large)
    return [
        *_ratio(first.processor_seconds, second.processor_seconds, ".2f"),
        *_ratio(first.private_bytes / 2**20, second.private_bytes / 2**20, ".0f"),
    ]


def _ratio(small: float, large: float, form: str) -> list[str]:
    growth = large / small
    return [format(small, form), format(large, form), f"{growth:.1f}{_MISSED if growth > _MOST_GROWTH else ''}"]


def _ratio_cells(comparison: Comparison, site: Site) -> list[str]:
    ours = comparison.ours(site)
    reference = comparison.reference(site)
    ratio = ours / reference
    verdict = _MISSED if ratio > comparison.target else ""
    return [f"{ours:.2f}", f"{reference:.2f}", f"{ratio:.2f}{verdict}", f"{comparison.target:g}"]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
