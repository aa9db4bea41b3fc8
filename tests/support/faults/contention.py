"""A stress test that runs two commands against the same target concurrently, or kills a command, then checks the
resulting files and output.

    python -m tests.support.faults.contention NAME PAIRS KILLS SEED PLACE

The script prints outcome counts as JSON, or exits with an `AssertionError` that describes the failure. A target must be
either complete or unchanged, and a command that reports success must have done its work. Forking is safe here because
gRPC is not loaded and the parent process has no threads.
"""

import functools
import json
import os
import random
import shutil
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination, examine, flaw_of_bytes
from backstay.backups.plain.run import RotateOptions, rotate
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.crypto import read_recipients
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.policy.plain_retention import Retention
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.backups.snapshot_saves import save_content, source_of

RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
CLEAR = ("target-exists", "blob-exists", "import-overtaken")
"""The error codes which indicate that another process wrote the target first."""


@dataclass
class Workspace:
    """The working directory of a command, which is recreated from `start` for each test case."""

    start: Path
    place: Path
    points: int = 1
    """The number of backups in the initial repository."""

    def anew(self) -> None:
        """Reset the workspace to its initial contents."""
        shutil.rmtree(self.place, ignore_errors=True)
        shutil.copytree(self.start, self.place)

    def say(self, *arguments: object) -> int:
        """Run a backstay command with its temporary and state directories under `place`, and return the exit status."""
        environment = {"TMPDIR": str(self.place / "tmp"), "BACKSTAY_STATE_DIR": str(self.place / "state")}
        return run([str(each) for each in arguments], environment)

    def target(self, name: str) -> Path:
        """Return the path of the output `name`."""
        return self.place / "out" / name


Check = Callable[[Workspace, int], None]
"""A function that checks a workspace. Its second argument is the number of commands that succeeded, or -1 if the
outcome is unknown because the command was killed.
"""


@dataclass(frozen=True)
class Contest:
    """A command to test, its postcondition check, and how many of two concurrent invocations may succeed."""

    act: Callable[[Workspace], int]
    check: Check
    winners: tuple[int, ...] = (1,)
    is_sealed: bool = True
    """Whether all files that the command writes, including incomplete files, must be free of plaintext values."""


def _caught(function: Callable[[], object]) -> int:
    try:
        function()
    except BackstayError as problem:
        sys.stderr.write(f"{problem} ({problem.kind.code})\n")
        return int(problem.kind.exit_status)
    return 0


def _save(workspace: Workspace) -> int:
    content = (workspace.place / "source.db").read_bytes()
    return _caught(lambda: save_content(workspace.target("saved.db"), content))


def _rotate(workspace: Workspace) -> int:
    content = (workspace.place / "source.db").read_bytes()
    store = LocalStore(workspace.place / "out")
    wish = RotateOptions(Retention(timedelta(days=30)), Sealing(True, read_recipients((RECIPIENT,), {})))

    def act() -> None:
        made = rotate(
            (Destination(store, workspace.place / "out"),), source_of(content), wish,
            staging_parent=workspace.place / "out", disk=LocalDisk(), clock=SystemClock(), progress=SilentProgress(),
        )  # fmt: skip
        for arrival in made.arrivals:
            if arrival.failure is not None:
                raise arrival.failure

    return _caught(act)


def _rotated(workspace: Workspace, done: int) -> None:
    held = examine(Destination(LocalStore(workspace.place / "out"), workspace.place / "out")).backups
    good = [
        each
        for each in held
        if each.record is not None and not flaw_of_bytes(LocalStore(workspace.place / "out"), each.record)
    ]
    assert len(good) >= done, f"{done} said done, {len(good)} are good"


def _one_target(workspace: Workspace, done: int, *, name: str) -> None:
    """Assert that the target is either absent or identical to the output of an uncontended run.

    Unless the command was killed, also assert that it left no other files behind.
    """
    found = _files(workspace.place / "out")
    whole = {path: data for path, data in found.items() if path.split("/")[0] == name}
    if done > 0 or whole:
        assert whole == _wanted(workspace.start, name), f"half of it: {sorted(whole)}"
    if done >= 0:
        assert found == whole, f"left behind: {sorted(found.keys() - whole.keys())}"


@functools.cache
def _wanted(start: Path, name: str) -> dict[str, bytes]:
    return {path: data for path, data in _files(start.parent / "alone" / "out").items() if path.split("/")[0] == name}


def _files(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()
    }


def _points(workspace: Workspace, done: int, *, name: str = "repository", before: int = 1) -> None:
    """Assert that the repository passes `check --read-data`. The repository may only be missing if no command succeeded."""
    store = workspace.place / name
    if not (store / "backstay.json").exists():
        assert done <= 0
        return
    listed = len(list((store / "manifests").rglob("*"))) if (store / "manifests").exists() else 0
    assert workspace.say("check", store, "--read-data", "--quiet") == 0, f"{listed} manifests"


CONTESTS: dict[str, Contest] = {
    "snapshot save": Contest(_save, functools.partial(_one_target, name="saved.db"), is_sealed=False),
    "snapshot restore": Contest(
        lambda ground: ground.say("snapshot", "restore", ground.place / "source.db", "--skip-hash-check",
                                  "--data-dir", ground.target("data")),
        functools.partial(_one_target, name="data"), is_sealed=False,
    ),
    "snapshot rotate": Contest(_rotate, _rotated, winners=(1, 2)),
    "restore": Contest(
        lambda ground: ground.say("restore", ground.place / "repository", "--to", ground.target("point.db"),
                                  "--identity", ground.place / "key"),
        functools.partial(_one_target, name="point.db"), is_sealed=False,
    ),
    "backup": Contest(
        lambda ground: ground.say("backup", ground.place / "repository", "--from", ground.place / "newer.db"),
        _points, winners=(1, 2),
    ),
    "import": Contest(
        lambda ground: ground.say("import", ground.place / "newer.db", ground.place / "repository"),
        _points, winners=(1, 2),
    ),
    "copy": Contest(
        lambda ground: ground.say("copy", ground.place / "repository", ground.place / "out"),
        functools.partial(_points, name="out"), winners=(1, 2),
    ),
}  # fmt: skip


def prepare(directory: Path) -> Workspace:
    """Create the initial workspace for all test cases: two snapshots and an encrypted repository with one backup."""
    start = directory / "start"
    for name in ("out", "tmp", "state", "repository"):
        (start / name).mkdir(parents=True)
    cluster = Cluster()
    for number in range(300):
        cluster.put(b"/registry/configmaps/default/%d" % (number % 90), b"%d " % number + CANARY * 20)
    cluster.file(start / "source.db")
    cluster.put(b"/registry/configmaps/default/new", CANARY)
    cluster.file(start / "newer.db")
    workspace = Workspace(start, start)
    assert (
        workspace.say(
            "init", start / "repository", "--new-identity", start / "key", "--recovery-kit", start / "kit", "-q"
        )
        == 0
    )
    assert workspace.say("backup", start / "repository", "--from", start / "source.db", "--quiet") == 0
    return Workspace(start, directory / "case")


def begin(workspace: Workspace, contest: Contest, number: int) -> int:
    """Run the command in a forked child and return its PID. The child writes its output to a file and exits with the
    command's status.
    """
    child = os.fork()
    if child:
        return child
    status = 70
    try:
        said = os.open(workspace.place.parent / f"said-{number}", os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o600)
        os.dup2(said, 1)
        os.dup2(said, 2)
        status = contest.act(workspace)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def ended(child: int) -> int:
    """Wait for a child process and return its exit status, or the negated signal number if it was killed."""
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def no_secret_in_clear(workspace: Workspace, contest: Contest) -> None:
    """Assert that a killed command did not leave plaintext in files that must be encrypted."""
    for place in ("tmp", "state", "repository", *(("out",) if contest.is_sealed else ())):
        for path, data in _files(workspace.place / place).items():
            assert CANARY not in data, f"{place}/{path} holds a value in clear"


def contend(name: str, pairs: int, kills: int, seed: int, directory: Path) -> dict[str, int]:
    """Run the concurrency and kill test cases for one command, and return the number of cases per outcome."""
    assert "grpc" not in sys.modules
    chance, contest, workspace, counts = random.Random(seed), CONTESTS[name], prepare(directory), Counter[str]()
    workspace.anew()
    begun = time.monotonic()
    assert ended(begin(workspace, contest, 0)) == 0, (directory / "said-0").read_text()
    seconds = time.monotonic() - begun
    shutil.copytree(workspace.place, directory / "alone")
    try:
        for _ in range(pairs):
            workspace.anew()
            first = begin(workspace, contest, 1)
            time.sleep(chance.uniform(0, seconds) * chance.choice((0, 0.1, 1)))
            second = begin(workspace, contest, 2)
            statuses = [ended(first), ended(second)]
            done = statuses.count(0)
            assert done in contest.winners, statuses
            for number, status in enumerate(statuses, 1):
                said = (directory / f"said-{number}").read_text()
                assert status == 0 or any(code in said for code in CLEAR), f"{status} without a clear word"
            contest.check(workspace, done)
            counts[f"pairs: {done} done"] += 1
        while counts["killed"] < kills:
            workspace.anew()
            child = begin(workspace, contest, 1)
            time.sleep(chance.uniform(0, seconds * 1.2))
            os.kill(child, signal.SIGKILL)
            was_killed = ended(child) < 0
            contest.check(workspace, -1 if was_killed else 1)
            no_secret_in_clear(workspace, contest)
            again = ended(begin(workspace, contest, 2))
            assert again == 0 or "target-exists" in (directory / "said-2").read_text(), again
            contest.check(workspace, int(again == 0))
            counts["killed"] += was_killed
            counts["refused afterwards, for it was whole"] += was_killed and again != 0
    except AssertionError as problem:
        said = "\n".join(f"--- {path.name}\n{path.read_text()}" for path in sorted(directory.glob("said-*")))
        raise AssertionError(f"{name}, seed {seed}, {dict(counts)}: {problem}\n{said}") from problem
    return dict(counts)


if __name__ == "__main__":
    sys.stdout.write(
        json.dumps(contend(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4]), Path(sys.argv[5]))) + "\n"
    )
