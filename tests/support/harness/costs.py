"""A pytest plugin that measures the CPU time of each test and fixture, including child processes that it waited for.

    make test PYTEST_ARGS='-p tests.support.harness.costs'                      list the most expensive tests
    make test PYTEST_ARGS='-p tests.support.harness.costs --costs=costs.tsv'    write kind, CPU time, wall time, name

Unlike the wall time reported by pytest's `--durations`, CPU time stays comparable on a busy machine.
"""

import resource
import time
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

SHOWN = 30
PROPERTY = "costs"


class Cost(NamedTuple):
    """The cost of one test phase or one fixture setup. A fixture's cost is also included in the phase that ran it."""

    kind: str
    processor: float
    seconds: float
    name: str


class Watch:
    """A stopwatch that measures CPU time and wall time since its creation."""

    def __init__(self) -> None:
        self._processor, self._time = processor_time(), time.monotonic()

    def cost(self, kind: str, name: str) -> Cost:
        return Cost(kind, processor_time() - self._processor, time.monotonic() - self._time, name)


def processor_time() -> float:
    """Return the CPU time in seconds used by this process and by the terminated children that it has waited for."""
    used = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(each.ru_utime + each.ru_stime for each in used)


class Recorder:
    """A pytest plugin that records the cost of tests and fixtures. In a parallel run, the workers measure the costs and
    the controller aggregates them from the test reports.
    """

    def __init__(self, path: str | None) -> None:
        self._file = open(path, "w", buffering=1) if path else None  # noqa: SIM115
        self._new: list[Cost] = []
        self._all: list[Cost] = []

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Iterator[None]:
        watch = Watch()
        try:
            return (yield)
        finally:
            self._new.append(watch.cost("fixture", f"{fixturedef.baseid}::{fixturedef.argname}"))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Iterator[None]:
        yield from self._phase("setup", item)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Iterator[None]:
        yield from self._phase("call", item)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Iterator[None]:
        yield from self._phase("teardown", item)

    def _phase(self, kind: str, item: pytest.Item) -> Iterator[None]:
        watch = Watch()
        try:
            return (yield)
        finally:
            self._new.append(watch.cost(kind, item.nodeid))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Iterator[None]:
        report = yield
        report.user_properties.append((PROPERTY, [tuple(each) for each in self._new]))
        self._new = []
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        new = [Cost(*each) for name, costs in report.user_properties if name == PROPERTY for each in costs]
        self._all += new
        for each in new if self._file else ():
            print(each.kind, f"{each.processor:.4f}", f"{each.seconds:.4f}", each.name, sep="\t", file=self._file)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        tests: dict[str, float] = defaultdict(float)
        for each in self._all:
            if each.kind != "fixture":
                tests[each.name] += each.processor
        terminalreporter.section(f"processor time: {sum(tests.values()):.0f} s")
        for name, processor in sorted(tests.items(), key=lambda item: -item[1])[:SHOWN]:
            terminalreporter.write_line(f"{processor:7.2f} s  {name}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", metavar="FILE", help="write the processor time of every test and fixture to FILE")


def pytest_configure(config: pytest.Config) -> None:
    is_worker = hasattr(config, "workerinput")
    config.pluginmanager.register(Recorder(None if is_worker else config.getoption("--costs")))
