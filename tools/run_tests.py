"""Run the checks and the tests, stage by stage: `make check`, `make lint`, and the suites of `tools/suites.py`.

The first stage that fails ends the run, and the last lines say which it was, what ran, and what could not. Arguments
after `--` go to pytest.
"""

import os
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from backstay.runtime import native
from tools.changed_tests import changed_files, unit_tests_of
from tools.peers import install
from tools.setup_environment import native_cache
from tools.suites import (
    CLUSTER,
    ENDURANCE,
    EXTENDED,
    INTEGRATION,
    KUBERNETES,
    LABS,
    RECOVERY,
    RELEASE,
    SOAK,
    SUITES,
    TEST,
    Suite,
)

ROOT = Path(__file__).resolve().parent.parent
PYTHON = sys.executable
PROGRAMS = Path(PYTHON).parent
COMMANDS = ("check", "lint", *SUITES)
FILES_PER_WORKER = 4  # for fewer, starting a worker takes longer than the tests
SOAK_MINUTES = 30
MOST_CORES = 8
"""Each worker collects all tests and starts its own servers. More of them would only compete for memory and ports."""
CORES = min(len(os.sched_getaffinity(0)), MOST_CORES)
# Three workers for each core: a test waits for a server or the disk half of its time. A worker takes whole files, so that each
# fixture is made once. The short unit tests come last, so that all workers end together.
WHOLE_FILES = (f"-n{3 * CORES}", "--dist=loadfile", "--no-loadscope-reorder")
SCHEDULING = {
    TEST: (*WHOLE_FILES, f"-n{CORES + 1}"),  # these tests seldom wait
    INTEGRATION: WHOLE_FILES,
    EXTENDED: WHOLE_FILES,
    RECOVERY: (f"-n{2 * CORES}", "--dist=worksteal"),  # one file would take longer than all others
    SOAK: (f"-n{2 * CORES}", "--dist=load", "--maxschedchunk=1"),  # in the order of the seed
    ENDURANCE: (f"-n{CORES}", "--dist=worksteal", "-v"),
    LABS: ("-n3", "--dist=worksteal"),
    KUBERNETES: ("-s",),
    CLUSTER: ("-n2", "--dist=worksteal", "-v"),
    RELEASE: ("-s",),
}
"""How pytest runs each suite."""
RUST_LINTERS = {
    "rustfmt": ("cargo-fmt", ["fmt", "--check"]),
    "clippy": ("cargo-clippy", ["clippy", "--quiet", "--locked", "--all-targets", "--", "--deny=warnings"]),
}
RUST_TESTS = {"crate tests": ("cargo", ["test", "--quiet", "--locked", "--no-default-features"])}
"""For each check of `native/`, the program that it needs, and the arguments of cargo."""

Stage = tuple[str, Callable[[], int]]


def main(arguments: list[str]) -> int:
    """Run what one of the `COMMANDS` is for; returns the status of the first failing stage."""
    command = arguments[0] if arguments else ""
    if command not in COMMANDS:
        sys.stderr.write(f"usage: python -m tools.run_tests {'|'.join(COMMANDS)} [-- PYTEST_ARGUMENT...]\n")
        return 2
    extra = arguments[arguments.index("--") + 1 :] if "--" in arguments else []
    notes: list[str] = []
    if native.absent and command != "lint":
        notes.append(f"everything ran in Python, without the Rust extension: {native.absent}")
    stages: list[Stage] = []
    if command == "check":
        try:
            stages += check_stages(changed_files(ROOT, os.environ.get("BASE", "")), extra, notes)
        except ValueError as problem:
            sys.stderr.write(f"{problem}: name a commit with BASE=, or run `make test`\n")
            return 2
    if command == "lint":
        stages.append(together(lint_stages() + rust_stages(RUST_LINTERS, notes)))
    if command in SUITES:
        stages += suite_stages(SUITES[command], extra, notes)
    return run_stages(stages, notes)


def suite_stages(suite: Suite, extra: list[str], notes: list[str]) -> list[Stage]:
    """Install the peers of `suite`, and run its tests."""

    def install_peers() -> int:
        if (status := install.main(list(suite.peers or ()))) == 0:
            notes.append(install.describe_newest_etcd())
        return status

    stages: list[Stage] = [("peers", install_peers)]
    options = [f"--suite={suite.name}", *SCHEDULING[suite]]
    if suite is TEST:
        others = [each.command for each in SUITES.values() if each is not TEST]
        notes.append(f"these did not run: {', '.join(['make lint', *others])}")
    if suite is INTEGRATION:
        stages += rust_stages(RUST_TESTS, notes)
    if suite is SOAK:
        options += soak_options(notes)
    return [*stages, ("pytest", partial(pytest, [], [*options, *extra]))]


def soak_options(notes: list[str]) -> list[str]:
    """The options for `SEED`, `CASES` and `MINUTES`. The parts of a split soak need the same order, so a range has a fixed seed."""
    cases = os.environ.get("CASES")
    seed = os.environ.get("SEED") or (0 if cases else secrets.randbelow(10**9))
    minutes = os.environ.get("MINUTES") or (None if cases else SOAK_MINUTES)
    notes.append(f"`make soak SEED={seed}{f' CASES={cases}' if cases else ''}` repeats this run")
    say(f"soak: seed {seed}" + (f"; no test starts after {minutes} minutes" if minutes else ""))
    given = {"seed": seed, "hypothesis-seed": seed, "cases": cases or None, "minutes": minutes}
    return [f"--{name}={value}" for name, value in given.items() if value is not None]


def together(stages: list[Stage]) -> Stage:
    """One stage that runs `stages` at the same time."""
    return " + ".join(name for name, _ in stages), partial(run_together, stages)


def run_together(stages: list[Stage]) -> int:
    """Run `stages` on all cores, and name those that fail."""
    with ThreadPoolExecutor(CORES) as pool:
        running = {name: pool.submit(stage) for name, stage in stages}
    failed = [name for name, status in running.items() if status.result()]
    if failed:
        say(f"failed: {', '.join(failed)}")
    return 1 if failed else 0


def run_stages(stages: list[Stage], notes: list[str]) -> int:
    """Run `stages` until one fails, and say what happened."""
    passed: list[str] = []
    for name, stage in stages:
        begun = time.monotonic()
        say(f"== {name}")
        status = stage()
        if status != 0:
            for note in notes:
                say(f"note: {note}")
            say(f"FAILED at `{name}` (status {status}); passed before it: {', '.join(passed) or 'nothing'}")
            return status
        passed.append(f"{name} {time.monotonic() - begun:.0f} s")
    for note in notes:
        say(f"note: {note}")
    say(f"PASSED: {', '.join(passed)}")
    return 0


def check_stages(changed: list[str], extra: list[str], notes: list[str]) -> list[Stage]:
    """The linters, and the tests of the `changed` files."""
    stages = lint_stages()
    if any(path.startswith("native/") for path in changed):
        stages += rust_stages(RUST_LINTERS | RUST_TESTS, notes)
    tests = unit_tests_of(ROOT, changed)
    notes.append(f"changed files: {len(changed)}; files with their unit tests: {len(tests)}; `make test` runs more")
    if tests:
        workers = min(len(tests) // FILES_PER_WORKER, CORES)
        stages.append(("pytest", partial(pytest, tests, ["-q", f"-n{workers}", *extra])))
    return stages


def lint_stages() -> list[Stage]:
    """Everything that reads the code without running it."""
    return [
        ("ruff check", lambda: run([program("ruff"), "check", "--quiet", "."])),
        ("ruff format", lambda: run([program("ruff"), "format", "--check", "--quiet", "."], "run `make format`")),
        ("mypy", lambda: run([program("mypy"), "--no-error-summary"])),
        ("import-linter", lambda: quiet([program("lint-imports"), "--no-cache"])),
        ("house rules", lambda: run([PYTHON, "-m", "tools.check_house"])),
        ("complexity", lambda: run([PYTHON, "-m", "tools.check_complexity"])),
    ]


def rust_stages(wanted: dict[str, tuple[str, list[str]]], notes: list[str]) -> list[Stage]:
    """The checks of `native/`, as far as this machine has the programs; what it has not goes into `notes`."""
    # Other people's crates are compiled once for all clones, as for the extension itself.
    environment = os.environ | {
        "CARGO_BUILD_BUILD_DIR": str(native_cache() / "cargo"),
        "CARGO_TARGET_DIR": str(ROOT / "build" / "native"),
    }
    stages: list[Stage] = []
    for name, (needed, arguments) in wanted.items():
        if shutil.which(needed) is None:
            notes.append(f"{needed} is not on this machine: {name} did not run")
        else:
            command = ["cargo", *arguments]
            stages.append((name, partial(quiet, command, directory=ROOT / "native", environment=environment)))
    return stages


def pytest(paths: list[str], options: list[str]) -> int:
    """One pytest run. Of two options that contradict each other, the later one wins: `-n0` runs without workers."""
    return run([PYTHON, "-m", "pytest", *paths, *options])


def program(name: str) -> str:
    """A program of the environment that this runs in."""
    return str(PROGRAMS / name)


def run(command: list[str], advice: str = "") -> int:
    """Run one program with its output shown."""
    status = subprocess.run(command, cwd=ROOT, check=False).returncode
    if status != 0 and advice:
        say(advice)
    return status


def quiet(command: list[str], *, directory: Path = ROOT, environment: dict[str, str] | None = None) -> int:
    """Run one program and show its output only when it fails."""
    done = subprocess.run(
        command,
        cwd=directory,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        sys.stdout.write(done.stdout)
    return done.returncode


def say(line: str) -> None:
    """One line, in order with the output of the programs we start."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
