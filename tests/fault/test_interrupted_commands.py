"""Ctrl-C ends every long command: soon, by itself, without a traceback, and with nothing of it left behind.

Each command runs as a process of its own group, as in a terminal, and is interrupted at random moments of its work.
"""

import gzip
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.harness import peers

LONGEST_SECONDS = 60.0
"""Until a busy machine has cleaned up; a command that hangs takes more."""
TRIES, SOAKED_TRIES = 2, 40
COMMANDS = {
    "drill": ("drill", "-q", "--skip-hash-check", "{file}"),
    "snapshot restore": ("snapshot", "restore", "--skip-hash-check", "{file}", "--data-dir", "{target}"),
    "backup": ("backup", "{place}", "--from", "{file}"),
    "restore": ("restore", "{place}", "--to", "{target}", "-i", "{key}", "--cluster", "etcd"),
    "verify": ("verify", "{place}", "--level", "rebuilt", "-i", "{key}"),
}
SOAKED = {
    **COMMANDS,
    "snapshot save": ("--endpoints", "{live}", "snapshot", "save", "{target}.db"),
    "snapshot rotate": ("--endpoints", "{live}", "snapshot", "rotate", "{target}", "--keep", "30d", "--compress"),
    "snapshot salvage": ("snapshot", "salvage", "{file}", "--to", "{target}.db"),
    "import": ("import", "{packed}", "{place}", "--cluster", "{run}"),
    "copy": ("copy", "{place}", "{target}"),
    "estimate": ("estimate", "{file}", "{file}"),
    "kube diff": ("kube", "diff", "{file}", "{file}"),
    "drill with members": ("drill", "--members", "3", "--skip-hash-check", "{file}"),
}
INTERRUPTED = {"snapshot save": 5}
"""The exit status where etcdctl has another than 130, which also stands for an interruption before the command is known."""
OVER_ALREADY = -signal.SIGINT
"""The work was done, and Python itself was ending; a shell says 130 for it."""


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store of some size, and a repository that holds it."""
    directory = tmp_path_factory.mktemp("interrupted")
    cluster, source = Cluster(), random.Random(7)
    for number in range(30):
        cluster.write([(b"/registry/secrets/%d-%d" % (number, each), source.randbytes(1000)) for each in range(200)])
    cluster.file(directory / "one.db")
    (directory / "packed").mkdir()
    (directory / "packed/etcd-2026-10-01.db.gz").write_bytes(gzip.compress((directory / "one.db").read_bytes(), 1))
    (directory / "place").mkdir()
    environment = environment_of(directory)
    made = ("init", directory / "place", "--new-identity", directory / "key", "--recovery-kit", directory / "kit")
    assert run(list(map(str, made)), environment) == 0
    assert run(["backup", str(directory / "place"), "--from", str(directory / "one.db"), "-q"], environment) == 0
    return directory


def environment_of(directory: Path) -> dict[str, str]:
    scratch = directory / "scratch"
    scratch.mkdir(exist_ok=True)
    path = os.pathsep.join((str(peers.newest().etcd.parent), os.environ.get("PATH", "")))
    return {**os.environ, "PATH": path, "TMPDIR": str(scratch), "BACKSTAY_STATE_DIR": str(directory / "state")}


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("name", COMMANDS)
def test_ctrl_c_ends_a_command_and_leaves_nothing_behind(cli: Path, name: str) -> None:
    interrupt(cli, name, TRIES, seed=3)


@pytest.mark.parametrize(
    ("name", "step"),
    [("import", "_lock"), ("import", "shutil.rmtree"), ("restore", "_lock"), ("snapshot restore", "_lock")],
)
def test_ctrl_c_leaves_nothing_behind_while_a_temporary_is_made_or_removed(cli: Path, name: str, step: str) -> None:
    """The signal comes once, in place of the step."""
    code = (
        "import signal; from backstay.durable import temporary\n"
        f"step = temporary.{step}\n"
        f"def interrupt(*_, **__): temporary.{step} = step; signal.raise_signal(signal.SIGINT)\n"
        f"temporary.{step} = interrupt\n"
        "from backstay.__main__ import main; main()"
    )
    command = [sys.executable, "-c", code, *arguments(cli, name, step.strip("_").replace(".", "-"))]
    done = subprocess.run(command, env=environment_of(cli), capture_output=True, text=True, check=False)
    assert done.returncode == 130, done.stderr
    assert not list(cli.rglob("*.part-*"))


def test_ctrl_c_while_a_command_is_loaded_prints_no_traceback() -> None:
    """The signal comes from a module that the command line needs, in the middle of its import."""
    code = (
        "import builtins, os, signal; load = builtins.__import__\n"
        "def loading(name, *rest):\n"
        "    if name == 'click': os.kill(os.getpid(), signal.SIGINT)\n"
        "    return load(name, *rest)\n"
        "builtins.__import__ = loading\n"
        "from backstay.__main__ import main; main()"
    )
    done = subprocess.run([sys.executable, "-c", code, "version"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
@pytest.mark.parametrize(
    "statement",
    ["Interrupted()", "kept = weakref.ref(set(), interrupt)", "[Plain(), Interrupted(), Plain()]"],
    ids=["destructor", "weak reference", "several destructors"],
)
def test_a_signal_ends_a_command_where_python_ignores_exceptions(name: str, statement: str) -> None:
    code = (
        "import signal, weakref\n"
        f"def interrupt(_): signal.raise_signal(signal.{name})\n"
        "class Interrupted: __del__ = interrupt\n"
        "class Plain: __del__ = lambda _: None\n"
        "def command(*_):\n"
        f"    try: {statement}; print('went on')\n"
        "    finally: print('cleaned up')\n"
        "from backstay.cli import app; app._invoke = command\n"
        "from backstay.__main__ import main; main()"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (130, "cleaned up\n")
    assert "Traceback" not in done.stderr


def test_ctrl_c_while_protobuf_makes_its_first_class_does_not_crash() -> None:
    """protobuf's C code imports a module for its first class, and does not check whether the import has failed."""
    code = (
        "import os, signal, sys\n"
        "class Finder:\n"
        "    def find_spec(name, *_):\n"
        "        if name.endswith('.well_known_types'): os.kill(os.getpid(), signal.SIGINT)\n"
        "sys.meta_path.insert(0, Finder)\n"
        "from backstay.etcd.pb.kv_pb2 import KeyValue"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == -signal.SIGINT, done.stderr


@pytest.fixture(scope="module")
def live(cli: Path) -> Iterator[str]:
    """A server of the same store."""
    restored = ("snapshot", "restore", "--skip-hash-check", cli / "one.db", "--data-dir", cli / "live")
    assert run(list(map(str, restored)), environment_of(cli)) == 0
    with Etcd(cli / "live") as etcd:
        yield etcd.endpoint


@pytest.mark.soak
@pytest.mark.parametrize("name", SOAKED)
def test_ctrl_c_ends_a_command_whenever_it_comes(cli: Path, live: str, name: str) -> None:
    interrupt(cli, name, SOAKED_TRIES, seed=4, live=live)


def interrupt(cli: Path, name: str, tries: int, *, seed: int, live: str = "") -> None:
    """Interrupt it `tries` times, at random moments between the start of Python and the end of the work."""
    source, environment, interrupted = random.Random(seed), environment_of(cli), 0
    of_interruption = {130, INTERRUPTED.get(name, 130)}
    begun = time.monotonic()
    status, said = ended(started(cli, name, environment, "whole", live))
    assert status == 0, said
    longest = time.monotonic() - begun
    for number in range(tries * 10):
        process = started(cli, name, environment, str(number), live)
        time.sleep(source.uniform(0.3, 0.8) * longest)
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGINT)
        status, said = ended(process)
        assert status in {0, OVER_ALREADY} | of_interruption, said
        assert "Traceback" not in said
        assert not list((cli / "scratch").iterdir()), f"{name} left files after {said}"
        assert not list(cli.rglob("*.part-*")), f"{name} left a part after {said}"
        interrupted += status in of_interruption
        if interrupted == tries:
            return
        if status not in of_interruption:
            longest *= 0.7  # the machine is quicker than it was for the whole run
    pytest.fail(f"{name} was over before every interruption")


def arguments(cli: Path, name: str, run_name: str, live: str = "") -> Sequence[str]:
    places = {each: cli / each for each in ("place", "key", "packed")}
    target = cli / f"{name.replace(' ', '-')}-{run_name}"
    if name in ("snapshot rotate", "copy"):
        target.mkdir()
    given = {**places, "file": cli / "one.db", "target": target, "run": target.name, "live": live}
    return [word.format_map(given) for word in SOAKED[name]]


def started(cli: Path, name: str, environment: dict[str, str], run_name: str, live: str) -> subprocess.Popen[str]:
    words = arguments(cli, name, run_name, live)
    return subprocess.Popen(
        [sys.executable, "-m", "backstay", *words], env=environment, start_new_session=True, text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )  # fmt: skip


def ended(process: subprocess.Popen[str]) -> tuple[int, str]:
    """Its exit status and what it said; fails when it does not end by itself."""
    try:
        said, _ = process.communicate(timeout=LONGEST_SECONDS)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        said, _ = process.communicate()
        pytest.fail(f"it does not end after Ctrl-C: {said}")
    return process.returncode, said
