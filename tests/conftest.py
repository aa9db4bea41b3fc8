"""What all tests share: peers, etcd processes that end with their test, and the summary of what could not run."""

import gc
import os
import signal
import sys
import threading
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import hypothesis
import pytest
from hypothesis.internal.entropy import deterministic_PRNG

from backstay.crypto import key_slots
from backstay.runtime import native
from backstay.telemetry import redaction
from tests.support.commands import suggestion_check
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd
from tests.support.harness import peers, sampling
from tests.support.harness.cached_argon2 import CachedArgon2id
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import Sample
from tests.support.harness.suite_selection import selected_suite
from tests.support.server import store_servers
from tests.support.server.etcd_server import BackstayServer
from tools.suites import SOAK

LAST_WORDS_SECONDS = 60.0

hypothesis.settings.register_profile("test", deadline=None, print_blob=True, derandomize=True)
hypothesis.settings.register_profile("soak", deadline=None, print_blob=True, max_examples=2000)

# These modules hold the bodies of tests: a failed `assert` in them shows its values.
pytest.register_assert_rewrite(
    "tests.support.backups.backup_histories",
    "tests.support.server.killed_server",
    "tests.support.server.killed_store",
    "tests.support.backups.maintained_histories",
    "tests.support.backups.repository_histories",
    "tests.support.etcd.restore_checks",
)


def pytest_configure(config: pytest.Config) -> None:
    """gRPC never handles forks, tests can interrupt their processes, and every suggested command is checked."""
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as in a shell's background job, whose children inherit that
        signal.signal(signal.SIGINT, signal.default_int_handler)
    hypothesis.settings.load_profile("soak" if selected_suite(config) is SOAK else "test")
    key_slots.Argon2id = CachedArgon2id
    keep_compiled_files()
    suggestion_check.install()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, object, object]:
    """Every test also promises that the commands which it was shown can be typed."""
    try:
        result = yield
    finally:
        faults = suggestion_check.take_faults()
    if faults:
        pytest.fail(
            "\n".join(("backstay has suggested a command that does not work as printed:", *faults)), pytrace=False
        )
    return result


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and tests stay to the end, so no search for reference cycles needs to look at them."""
    # Hypothesis asks the collector who holds its generator, and takes a frozen holder for none. So it makes the generator now.
    with deterministic_PRNG():
        pass
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def keep_compiled_files() -> None:
    """Where Python may not leave them beside the sources, it keeps them in its environment: the tests start it hundreds of
    times, and compiling takes longer than most of them."""
    if os.environ.pop("PYTHONDONTWRITEBYTECODE", ""):
        sys.pycache_prefix = os.environ["PYTHONPYCACHEPREFIX"] = str(Path(sys.prefix) / "pycache")
        sys.dont_write_bytecode = False


@pytest.hookimpl(tryfirst=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """A process of ours ends even when gRPC does not: the destructor of a channel has been seen to wait for ever at the
    very end, after everything was reported. The controller of several workers waits longer than they do.
    """
    seconds = LAST_WORDS_SECONDS if hasattr(session.config, "workerinput") else 3 * LAST_WORDS_SECONDS
    timer = threading.Timer(seconds, os._exit, (int(exitstatus),))
    timer.daemon = True
    timer.start()


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Name each peer that is not here, the reason, and how many tests did not run."""
    skipped: dict[str, int] = {}
    checks: list[str] = []
    for report in terminalreporter.stats.get("skipped", []):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
        _, found, rest = reason.partition(peers.NOT_FOUND)
        if found:
            name = rest.partition(":")[0]
            skipped[name] = skipped.get(name, 0) + 1
            checks += [report.nodeid] if name in ("chromium", "axe-core") else []
    suite = selected_suite(terminalreporter.config)
    is_needed = suite is None or suite.peers is None
    absent = {name: reason for name, reason in peers.missing().items() if is_needed or name in skipped}
    if not absent and not skipped:
        return
    terminalreporter.section("peers not found")
    for name in [*absent, *(name for name in skipped if name not in absent)]:
        reason = absent.get(name, "not here")
        terminalreporter.write_line(f"{name}: {skipped.get(name, 0)} tests did not run ({reason})")
    for each in sorted(checks):
        terminalreporter.write_line(f"check of the console left out: {each.rpartition('::')[2]}")


@pytest.fixture(scope="module", autouse=True)
def without_earlier_secrets() -> None:
    """A process masks every password that it has read. Those of another file must not mask the words that this one expects."""
    redaction._secrets.clear()


@pytest.fixture(params=["python"] if native.absent else ["native", "python"])
def implementation(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Runs a test on the Rust extension and on its twins in Python, processes that it starts included."""
    if request.param == "python":
        monkeypatch.setattr(native, "absent", "a test turned it off")
        monkeypatch.setenv(native.SWITCH, "0")
    return str(request.param)


@pytest.fixture(params=peers.each_release(), ids=lambda version: f"etcd-{version}")
def etcd_peer(request: pytest.FixtureRequest) -> Peer:
    """Every release of the versions file. The older ones wait for `make soak`, except in `tests/formats`."""
    return peers.peer(request.param)


@pytest.fixture
def newest_peer() -> Peer:
    """The newest release that is here."""
    return peers.newest()


@pytest.fixture(params=["native", "grpcio"])
def each_transport(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """The test's servers (`tests.support.server.store_servers`) have native sockets first, and grpcio's the second time."""
    if request.param == "native":
        store_servers.needs_native()
    monkeypatch.setattr(store_servers, "is_native", request.param == "native")


@pytest.fixture
def sample(pytestconfig: pytest.Config) -> Sample:
    """Choose the cases of a long proof: one in so many, or all for `make soak`."""
    return sampling.all_of if selected_suite(pytestconfig) is SOAK else sampling.one_in


@pytest.fixture
def start_etcd(tmp_path: Path) -> Iterator[StartEtcd]:
    """A function that starts etcd processes, all of which are ended after the test."""
    yield from _starting(EtcdProcess, tmp_path / "etcd")


@pytest.fixture
def start_backstay(tmp_path: Path) -> Iterator[StartEtcd]:
    """The same for `backstay serve`; the peer says whose etcdctl speaks to it."""
    yield from _starting(BackstayServer, tmp_path / "backstay")


def _starting(kind: type[EtcdProcess], place: Path) -> Iterator[StartEtcd]:
    with ExitStack() as processes:
        count = 0

        def start(peer: Peer, data_dir: Path | None = None, **settings: Any) -> EtcdProcess:
            nonlocal count
            count += 1
            fresh = place.with_name(f"{place.name}-{count}")
            return processes.enter_context(kind(peer, data_dir if data_dir is not None else fresh, **settings))

        yield start
