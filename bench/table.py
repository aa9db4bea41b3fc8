"""The rows as a Markdown table, with what they were measured on."""

from collections.abc import Iterable, Sequence

from bench.cells import Row
from bench.stores import Store

MIB = 1 << 20
LARGEST_REPEATED = 4 << 30
"""Each command runs only once on a larger store."""
COLUMNS = """Times are medians, measured from process start to exit.
*Ratio* is backstay's time (*ours*) divided by the other tool's time
(*theirs*), so a value below 1 means that backstay is faster. In a cell such as "13, 8", the first figure is backstay's and
the second is the other tool's.

*Private* is the peak private memory across all runs. It excludes memory-mapped files, because the kernel can reclaim their pages.
The two commands run alternately, with their input already in the page cache."""
INTRODUCTION = f"""## Snapshots and data directories

Each row compares a command of backstay (*ours*) with the command in the last column (*theirs*). Each row is measured separately, so
one command can have different times in two rows. `bench/stores.py` generates the stores from a seed.

{COLUMNS}
"""


def render(introduction: str, rows: Iterable[Row], stores: Sequence[Store], method: str) -> str:
    """The whole section."""
    return "\n".join([introduction, *_table(list(rows)), "", f"* {method}", *map(_describe, stores), ""])


def _describe(store: Store) -> str:
    once = "; only one run" if store.size > LARGEST_REPEATED else ""
    return f"* store of {store.label}: {store.size:,} bytes, {store.record_count:,} records, {store.live_keys:,} live keys{once}"


def _table(rows: list[Row]) -> list[str]:
    lines = [
        "| command | store | ours | theirs | ratio | CPU s | private MiB | against |",
        "|---|---|---:|---:|---:|---:|---:|---|",
    ]
    lines += map(line, rows)
    notes = [f"* {row.what}, {row.store}: {note}" for row in rows for note in row.notes]
    return [*lines, "", *notes] if notes else lines


def line(row: Row) -> str:
    """One row of the table."""
    sides = [row.ours] if row.theirs is None else [row.ours, row.theirs]
    cells = [
        row.what,
        row.store,
        f"{row.ours.seconds:.2f} s",
        f"{row.theirs.seconds:.2f} s" if row.theirs else "",
        f"{row.ours.seconds / row.theirs.seconds:.2f}" if row.theirs else "",
        ", ".join(f"{side.processor_seconds:.2f}" for side in sides),
        ", ".join(f"{side.private_bytes / MIB:.0f}" for side in sides),
        row.against or "nothing compares",
    ]
    return f"| {' | '.join(cells)} |"


def beside_earlier(row: Row) -> str:
    """How our command compares with the same command of an earlier backstay; empty if that was not measured."""
    if row.earlier is None:
        return ""
    seconds = row.ours.seconds / row.earlier.seconds
    processor = row.ours.processor_seconds / row.earlier.processor_seconds
    return f" {seconds:.2f} of the earlier time, {processor:.2f} of its processor time"
