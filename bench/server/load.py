"""The load generator: one thread in Rust, so that of two cores the server has one for itself."""

import json
import subprocess
from pathlib import Path
from typing import Any

from bench.server.sides import Served

CRATE = Path(__file__).resolve().parent.parent / "load"
PROGRAM = CRATE / "target" / "release" / "backstay-load"
MOST_SECONDS = 90.0
"""For filling a store on a slow disk; whatever else is over in seconds."""

Figures = dict[str, float]
"""What came of one job by name; rates are per second, times are seconds."""


class LoadFailed(Exception):
    """Calls failed, or the generator did."""


def build() -> None:
    """Have cargo bring the program up to date. Raises `LoadFailed`."""
    command = ["cargo", "build", "--release", "--quiet", "--locked", "--manifest-path", str(CRATE / "Cargo.toml")]
    try:
        subprocess.run(command, check=True)
    except (FileNotFoundError, subprocess.CalledProcessError) as problem:
        raise LoadFailed(f"the load generator needs cargo, and was not built: {problem}") from problem


def fill(served: Served, **options: float) -> None:
    """Have the store hold the keys that the other jobs ask for. Raises `LoadFailed`."""
    run(served, "fill", seconds=MOST_SECONDS / 2, **options)


def run(served: Served, job: str, **options: float) -> Figures:
    """Load the server; `processor` is its time for each answered call, with the work that follows. Raises `LoadFailed`."""
    command = [str(PROGRAM), "--endpoint", served.endpoint, "--job", job]
    command += [part for name, value in options.items() for part in (f"--{name.replace('_', '-')}", str(value))]
    if served.certificates is not None:
        files = served.certificates
        command += ["--cacert", str(files.authority), "--cert", str(files.certificate), "--key", str(files.key)]
    before = served.processor_seconds()
    done = subprocess.run(command, capture_output=True, text=True, timeout=MOST_SECONDS, check=False)
    served.wait_for_rest()
    processor = served.processor_seconds() - before
    if done.returncode:
        raise LoadFailed(done.stderr.strip())
    answer: dict[str, Any] = json.loads(done.stdout)
    if answer["errors"] or not answer["count"]:
        raise LoadFailed(f"{job}: {answer['errors']} calls failed, {answer['count']} did not: {answer.get('error')}")
    figures = {name: float(value) for name, value in answer.items() if isinstance(value, int | float)}
    return {**figures, "processor": processor / figures.get("answered", figures["count"])}
