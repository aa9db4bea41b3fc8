"""Plays cases outside pytest, and prints a line for each: `python -m tests.outages 1-20 57`. Needs root."""

import argparse
import sys
import tempfile
import traceback
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path

from tests.outages import fork_server
from tests.outages.cases import CASES, draw
from tests.outages.cluster import Run
from tests.outages.play import play
from tests.outages.sheets import read_sheets


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.outages", description=__doc__)
    parser.add_argument("cases", nargs="*", default=[f"1-{CASES}"], help="numbers and ranges; all by default")
    parser.add_argument("--jobs", type=int, default=4, help="how many cases run at once; a case mostly waits")
    parser.add_argument(
        "--screens", type=Path, default=Path("build/outages"), help="gets a file with each case's screens"
    )
    parser.add_argument(
        "--sheets",
        action="store_true",
        help="stop at the first screen, and check its facts without the rules for causes",
    )
    options = parser.parse_args()
    numbers = [number for text in options.cases for number in _numbers_in(text)]
    options.screens.mkdir(parents=True, exist_ok=True)
    passed = 0
    with (
        tempfile.TemporaryDirectory() as templates,
        fork_server.serving() as commands,
        ProcessPoolExecutor(options.jobs) as pool,
    ):
        run = Run(Path(templates), commands)
        playing = [pool.submit(_play, number, run, options.screens, only_sheets=options.sheets) for number in numbers]
        for future in as_completed(playing):
            line, has_passed = future.result()
            passed += has_passed
            sys.stdout.write(f"{line}\n")
            sys.stdout.flush()
    sys.stdout.write(f"{passed} of {len(numbers)} cases have passed; the screens are in {options.screens}\n")
    return int(passed < len(numbers))


def _numbers_in(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def _play(number: int, run: Run, screens: Path, *, only_sheets: bool) -> tuple[str, bool]:
    case, file = draw(number), screens / f"{number:03}.txt"
    try:
        result = read_sheets(case, run) if only_sheets else play(case, run)
    except Exception as problem:
        file.write_text(traceback.format_exc())
        return f"{case} | BROKEN: {problem!r}", False
    file.write_text(f"{result}\n\n{result.transcript}")
    return str(result), not result.misses


if __name__ == "__main__":
    sys.exit(main())
