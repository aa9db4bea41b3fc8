"""The `backstay estimate` command, which uses two snapshots to estimate the storage size, cost and restore time of a
backup schedule.
"""

import os
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create.estimate import Measured, measure
from backstay.backups.restore.forecast import estimated_seconds
from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import Align, columns, pairs
from backstay.durable import scratch_directory, scratch_place
from backstay.policy.estimate import ALL_KEPT, Estimate, estimate, points_on_one_base
from backstay.policy.retention.periods import Period
from backstay.policy.tiers import BUILT_IN
from backstay.snapshot.opened import Unpacking, open_store
from backstay.text.values import size_text

LIST_PRICE = 0.023
"""The default storage price in US dollars per GB (10^9 bytes) per month. This is the list price of Amazon S3 Standard
in us-east-1 for the first 50 TB.
"""


@own_command(
    examples="""
    backstay estimate monday-1000.db monday-1015.db --every 15m --keep 90d
    backstay estimate a.db b.db --every 1h --keep 30d --price 0.0125
    """
)
@click.option("--every", default="15m", show_default=True, metavar="TIME", help="The time between the two snapshots.")
@click.option("--keep", default="90d", show_default=True, metavar="TIME", help="How long backups are kept.")
@click.option("--price", type=click.FloatRange(min=0), default=LIST_PRICE, show_default=True, metavar="USD",
              help="The monthly storage price per GB (10^9 bytes).")  # fmt: skip
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The directory for temporary files.",
)
@unpacking_options
@click.argument("first", metavar="A.db", type=click.Path())
@click.argument("second", metavar="B.db", type=click.Path())
@downloading("first", "second")
def command(
    call: Call,
    *,
    first: Path,
    second: Path,
    every: str,
    keep: str,
    price: float,
    scratch: Path | None,
    unpacking: Unpacking,
) -> None:
    """Estimate the size and cost of a cluster's backups from two snapshots. Use --every to specify the time between the snapshots.

    The command backs up both snapshots to a temporary repository and measures the size of each backup. It then extrapolates the
    total and prints the formula it used. It also estimates the total for each built-in backup policy (tier).
    """
    apart, kept = _period("--every", every), _period("--keep", keep)
    environment = call.environment
    parent = scratch or scratch_place(environment)
    with (
        call.progress() as progress,
        scratch_directory(parent) as scratch_dir,
        open_store(first, refuse_in_use=False, unpacking=replace(unpacking, scratch=scratch_dir)) as one,
        open_store(second, refuse_in_use=False, unpacking=replace(unpacking, scratch=scratch_dir)) as two,
    ):
        measured = measure(one, two, scratch=scratch_dir, clock=call.clock, entropy=os.urandom, progress=progress)
    schedules = [Schedule("asked for", apart, kept, measured, apart)]
    schedules += [
        Schedule(tier.name, tier.every.length, tier.keep.length, measured, apart) for tier in BUILT_IN.values()
    ]
    call.show(_plain(measured, schedules, price), lambda: _text(measured, schedules, price))


class Schedule:
    """A backup schedule with its estimated storage size and restore time.

    The sizes are measured on two snapshots. They are then extrapolated using the ratio of the backup interval (`every`)
    to the time between those snapshots (`apart`).
    """

    def __init__(self, name: str, every: timedelta, keep: timedelta, measured: Measured, apart: timedelta) -> None:
        self.name, self.every, self.keep = name, every, keep
        self.interval = measured.interval.stretched(every / apart)
        try:
            self.estimate: Estimate = estimate(self.interval, every, keep)
        except ValueError as problem:
            raise errors.Usage(
                "the retention period is too short",
                where="--keep",
                why=str(problem),
                next_step="specify a longer period with --keep",
            ) from problem
        self.seconds = estimated_seconds(self.estimate.longest_chain, self.interval.base, measured.second_size)


def _period(where: str, text: str) -> timedelta:
    try:
        return Period.parse(text).length
    except ValueError as problem:
        raise errors.Usage(
            f"{text!r} is not a valid duration, such as 15m or 90d", where=where, why=str(problem)
        ) from problem


def _plain(measured: Measured, schedules: list[Schedule], price: float) -> dict[str, Plain]:
    interval = measured.interval
    return {
        "revisions": measured.revisions,
        "keys": {"updated": interval.updated, "created": interval.created, "deleted": interval.deleted},
        "bytes": {
            "base": interval.base,
            "state": interval.state,
            "history": interval.history,
            "entries": interval.entries,
            "manifest": interval.manifest,
            "each_point": interval.each,
        },
        "price_per_gb_month": price,
        "schedules": [
            {
                "name": schedule.name,
                "every_seconds": int(schedule.every.total_seconds()),
                "keep_seconds": int(schedule.keep.total_seconds()),
                "points": schedule.estimate.points,
                "bases": schedule.estimate.bases,
                "bytes": schedule.estimate.total,
                "points_thinned": schedule.estimate.thinned_points,
                "bytes_thinned": schedule.estimate.thinned,
                "restore_seconds": round(schedule.seconds, 1),
                "cost_per_month": round(schedule.estimate.monthly(price), 2),
            }
            for schedule in schedules
        ],
    }


def _text(measured: Measured, schedules: list[Schedule], price: float) -> str:
    interval, asked = measured.interval, schedules[0]
    on_base = points_on_one_base(interval, asked.every)
    made = pairs(
        [
            ("Changes", f"{measured.revisions} revisions: {interval.updated} keys changed, {interval.created} created, "
                                f"{interval.deleted} deleted"),
            ("Base", size_text(interval.base)),
            ("Each backup", f"{size_text(interval.each)}: changed keys (S) {size_text(interval.state)}, revision history (H) "
                f"{size_text(interval.history)}, other entries (X) {size_text(interval.entries)}, manifest "
                f"{size_text(interval.manifest)}"),
            ("Full snapshot", size_text(measured.second_size)),
            ("Full snapshots", f"{size_text(asked.estimate.points * measured.second_size)} for the same number of backups"),
        ]
    )  # fmt: skip
    rows = [
        (
            schedule.name,
            _time(schedule.every),
            _time(schedule.keep),
            schedule.estimate.points,
            size_text(schedule.estimate.total),
            size_text(schedule.estimate.thinned),
            f"{schedule.seconds / 60:.1f}",
            f"{schedule.estimate.monthly(price):.2f}",
        )
        for schedule in schedules
    ]
    header = ("SCHEDULE", "EVERY", "KEPT", "BACKUPS", "BYTES", "THINNED", "RESTORE MIN", "USD/MONTH")
    aligns = (Align.LEFT, *(Align.RIGHT,) * (len(header) - 1))
    formula = (
        f"BYTES = B * base + (BACKUPS - B) * S + BACKUPS * (X + manifest) + R * H, where B = BACKUPS / {on_base} is the "
        f"number of full (base) backups and R is the number of backups from the last {ALL_KEPT.days} days\n"
        f"THINNED is the size if only one backup per day is kept after {ALL_KEPT.days} "
        "days. Each day's changed keys (S) are then merged, so a key that changed several times is counted once.\n"
        f"USD/MONTH is the cost of BYTES at {price:g} per 10^9 bytes, excluding request and transfer fees."
    )
    return f"{made}\n\n{columns(header, rows, aligns=aligns)}\n\n{formula}"


def _time(length: timedelta) -> str:
    seconds = int(length.total_seconds())
    for unit, of in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds % of == 0:
            return f"{seconds // of}{unit}"
    return f"{seconds}s"
