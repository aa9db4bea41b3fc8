"""Measures `backstay report` on a year of hourly backups: `python -m bench.report`.

The repository has the backups of 30 days, as the tier `production` keeps them, and the record of the whole year.
"""

import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from bench.many_backups import make
from bench.measure import run
from tests.support.backups.recorded_year import record_year

GOAL = 5.0
"""Seconds of processor time."""


def main() -> int:
    """Measure, and print a table. The status is 1 if the goal was missed."""
    with tempfile.TemporaryDirectory(prefix="backstay-bench-") as name:
        directory = Path(name)
        place, _ = make(directory / "repository", 30 * 24)
        record_year(place, datetime.now(UTC))
        backstay = Path(sys.executable).with_name("backstay")
        common = (backstay, "report", directory / "repository", "--since", "1y", "--state-dir", directory / "state")
        forms = {"text": (), "JSON": ("-o", "json"), "HTML": ("--html", directory / "report.html")}
        # The sample's backups are old, so the command ends with the status of a missed RPO.
        seconds = {
            form: run(["sh", "-c", '"$@"; [ $? = 5 ]', "sh", *map(str, (*common, *options))]).processor_seconds
            for form, options in forms.items()
        }
    print("| form | processor seconds | goal |\n|---|---:|---:|")
    for form, took in seconds.items():
        print(f"| {form} | {took:.2f} | {GOAL:g} |")
    return int(max(seconds.values()) > GOAL)


if __name__ == "__main__":
    sys.exit(main())
