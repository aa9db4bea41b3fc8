"""A pytest plugin that adds `--suite NAME`, which selects the tests of one suite from `tools/suites.py` and sets their
timeouts.

`--suite soak` shuffles the tests using `--seed`, runs the range given by `--cases`, and stops starting new tests after
`--minutes`.
"""

import argparse
import hashlib
import re
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from tests.support.harness import peers
from tools.suites import (
    BY_FOLDER,
    INTEGRATION,
    MAIN_SUITES,
    SLOW,
    SOAK,
    SUITES,
    TEST,
    Suite,
    folders_to_search,
    may_have_tests,
    suites_of,
)

OWN_SUITE = pytest.StashKey[Suite]()
DEADLINE = pytest.StashKey[float]()
"""The `time.monotonic` deadline after which no more tests are started."""
NUMBER = pytest.StashKey[int]()
"""A test's 1-based position in the soak order."""
LEFT_OUT = pytest.StashKey[list[int]]()
"""The numbers of the tests that did not run because the deadline had passed."""
COUNTS = pytest.StashKey[dict[str, int]]()
"""The number of deselected tests per suite name. The key "" holds the number of selected tests."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", choices=SUITES, help="run only the tests of this suite")
    parser.addoption("--seed", type=int, default=0, help="decides the order of --suite soak")
    parser.addoption("--cases", type=_numbers, metavar="FIRST-LAST", help="run only these tests of that order")
    parser.addoption("--minutes", type=float, help="start no test after so many minutes")


def _numbers(text: str) -> tuple[int, int | None]:
    """Parse a range such as `1-500`, `501-` or `17` into its first and last number."""
    match = re.fullmatch(r"([1-9]\d*)(-(\d*))?", text)
    if match is None or (match[3] and int(match[3]) < int(match[1])):
        raise argparse.ArgumentTypeError(f"{text!r} is no range such as 1-500, 501- or 17")
    last = match[3] if match[2] else match[1]
    return int(match[1]), int(last) if last else None


def pytest_configure(config: pytest.Config) -> None:
    config.stash[LEFT_OUT] = []
    if (minutes := config.getoption("--minutes")) is not None:
        config.stash[DEADLINE] = time.monotonic() + 60 * minutes


def selected_suite(config: pytest.Config) -> Suite | None:
    """Return the suite selected with `--suite`, if any."""
    return SUITES.get(config.getoption("--suite"))


def folder_of(path: Path, config: pytest.Config) -> str:
    """Return the subdirectory of `tests/` that contains `path`, or "" if `path` is outside `tests/`."""
    tests = config.rootpath / "tests"
    return path.relative_to(tests).parts[0] if tests in path.parents else ""


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Ignore directories and files that belong to other suites, so that they are not imported."""
    suite, folder = selected_suite(config), folder_of(collection_path, config)
    if suite is None or folder not in BY_FOLDER:
        return None
    if collection_path.parent.name == "tests" and folder not in folders_to_search(suite):
        return True
    if collection_path.match("test_*.py") and not may_have_tests(suite, folder, collection_path.read_text("utf-8")):
        return True
    return None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suite = selected_suite(config)
    selected, deselected = list[pytest.Item](), list[pytest.Item]()
    cases_in_ci = Counter[str]()
    for item in items:
        own, *others = _suites_of(item, cases_in_ci)
        item.stash[OWN_SUITE] = own
        if suite is None:
            is_selected = own in MAIN_SUITES or bool(others)
        else:
            is_selected = suite in (own, *others) or (suite is SOAK and own in MAIN_SUITES and _is_sampled(item))
        (selected if is_selected else deselected).append(item)
        _limit_time(item, max(own.limit_seconds, (suite or own).limit_seconds))
    if suite is SOAK:
        selected = _cases_of_soak(selected, config)
    elif suite is INTEGRATION:  # The documentation tests are the slowest, so start them first.
        selected.sort(key=lambda item: folder_of(item.path, config) != "docs")
    items[:] = selected
    config.hook.pytest_deselected(items=deselected)
    config.stash[COUNTS] = {"": len(selected), **Counter(item.stash[OWN_SUITE].name for item in deselected)}
    if hasattr(config, "workeroutput"):
        config.workeroutput |= {"counts": config.stash[COUNTS], "left out": config.stash[LEFT_OUT]}


def _cases_of_soak(tests: list[pytest.Item], config: pytest.Config) -> list[pytest.Item]:
    """Shuffle the tests using `--seed` and return the range selected by `--cases`. Adding a test does not change the
    relative order of the others.
    """
    seed = config.getoption("--seed")
    ordered = sorted(tests, key=lambda item: hashlib.sha256(f"{seed} {item.nodeid}".encode()).digest())
    for number, item in enumerate(ordered, 1):
        item.stash[NUMBER] = number
    first, last = config.getoption("--cases") or (1, None)
    return ordered[first - 1 : last]


def _suites_of(item: pytest.Item, cases_in_ci: Counter[str]) -> tuple[Suite, ...]:
    """Return the suites that a test case belongs to.

    If a test function is marked `extended(after=N)`, its first N cases still run in CI. `cases_in_ci` tracks how many
    cases of each function have been assigned to CI so far.
    """
    folder = folder_of(item.path, item.config)
    if folder not in BY_FOLDER:
        raise pytest.UsageError(f"{item.nodeid} is in no suite: add its folder to tools/suites.py")
    if item.get_closest_marker("slow") and SLOW not in item.path.read_text("utf-8"):
        raise pytest.UsageError(f"{item.nodeid} is in no suite: write {SLOW} in its own file")
    markers = {marker.name for marker in item.iter_markers()}
    if extended := item.get_closest_marker("extended"):
        function = item.nodeid.partition("[")[0]
        unmarked = suites_of(folder, markers - {"extended"})
        if unmarked[0] in (TEST, INTEGRATION) and cases_in_ci[function] < extended.kwargs.get("after", 0):
            cases_in_ci[function] += 1
            return unmarked
    return suites_of(folder, markers)


def _is_sampled(item: pytest.Item) -> bool:
    """Check whether the test runs a sample of its cases in its regular suite and all cases in `make soak`."""
    return "sample" in getattr(item, "fixturenames", ()) or hasattr(getattr(item, "obj", None), "hypothesis")


def _limit_time(item: pytest.Item, seconds: int) -> None:
    own = item.get_closest_marker("timeout")
    if own is not None and not (own.args and own.args[0]):
        raise pytest.UsageError(f"{item.nodeid} has no time limit")
    if own is None and item.config.getoption("--timeout") is None:
        item.add_marker(pytest.mark.timeout(seconds))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> bool | None:
    """Do not run the test if the deadline has passed, and record it for the summary."""
    if time.monotonic() > item.config.stash.get(DEADLINE, float("inf")):
        item.config.stash[LEFT_OUT].append(item.stash.get(NUMBER, 0))
        return True
    peers.permitted = item.stash[OWN_SUITE].peers
    return None


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Copy the test counts from an xdist worker, because the controller that prints the summary does not collect tests."""
    if counts := getattr(node, "workeroutput", {}).get("counts"):
        node.config.stash[COUNTS] = counts
        node.config.stash[LEFT_OUT] += node.workeroutput["left out"]


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Report how many tests belong to other suites and how many ran before the deadline."""
    counts = dict(config.stash.get(COUNTS, {}))
    selected = counts.pop("", 0)
    if counts:
        suites = ", ".join(f"{count} for `{SUITES[name].command}`" for name, count in sorted(counts.items()))
        terminalreporter.write_line(f"deselected: {suites}")
    if DEADLINE in config.stash:
        reports = (each for outcome in terminalreporter.stats.values() for each in outcome)
        begun = {each.nodeid for each in reports if isinstance(each, pytest.TestReport)}
        terminalreporter.write_line(f"the time allowed {len(begun)} of {selected} tests")
    if first := min(config.stash[LEFT_OUT], default=0):
        rest = f"CASES={first}-{max(config.stash[LEFT_OUT])}"
        terminalreporter.write_line(f"`make soak SEED={config.getoption('--seed')} {rest}` continues this run")
