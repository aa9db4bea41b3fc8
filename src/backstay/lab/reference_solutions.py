"""Runs a lab's reference solution for the project's tests, in a temporary directory so that the user's progress is not
affected.

`prove` creates and grades the lab, runs `labs/NAME/etcd.sh` or `backstay.sh` in the lab's shell, and then grades the
lab again.
"""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.lab.cluster.launcher import stop_supervisor, wait_for
from backstay.lab.cluster.scene import Scene
from backstay.lab.current import Current
from backstay.lab.definition import Lab
from backstay.lab.judge import Judgement
from backstay.lab.lifecycle import Practice, Start
from backstay.lab.shell import shell_environment
from backstay.lab.state.directories import LabsDirectory
from backstay.runtime import file_status
from backstay.telemetry import Progress

COMMANDS_SECONDS = 180.0
SOLVED_SECONDS = 40.0
POLL_SECONDS = 0.3
_POLL_SECONDS = 0.03
_SLEEP = """\
. "$BACKSTAY_LAB/bashrc"
sleep() { command sleep 0.5; : > "$BACKSTAY_LAB/waiting"; while [ -e "$BACKSTAY_LAB/waiting" ]; do command sleep 0.05; done; }
"""
"""A shell preamble that redefines `sleep` to wait until the lab's pods have stabilised. Solutions use `sleep` to give
the control plane time to react.
"""


@dataclass(frozen=True, slots=True)
class Proof:
    """The result of testing a reference solution. `seconds` is the total time taken to create, solve and grade the lab."""

    lab: str
    engine: str
    tools: str
    held_untouched: int
    facts: int
    seconds: float


class Bench:
    """A lab that has been started for a test or the quiz. Use `run` to execute commands in its shell."""

    def __init__(self, practice: Practice, current: Current) -> None:
        self.practice = practice
        self.current = current

    def run(self, commands: str, *, seconds: float = COMMANDS_SECONDS) -> subprocess.CompletedProcess[str]:
        """Run commands in the lab's shell as a learner would, and return their exit status and output. `sleep` is
        redefined to wait until the pods have stabilised.
        """
        lab, lab_dir = self.current.lab, self.current.place
        environment = shell_environment(lab, lab_dir, self.current.settings, os.environ)
        waiting, until = lab_dir.behind / "waiting", time.monotonic() + seconds
        waiting.unlink(missing_ok=True)
        with tempfile.TemporaryFile("w+", errors="replace") as printed:
            process = subprocess.Popen(
                ["bash", "--noprofile", "--norc", "-c", f"{_SLEEP}{commands}"],
                cwd=lab_dir.host,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=printed,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
            while process.poll() is None:
                if file_status.exists(waiting):
                    self._wait_settled()
                    waiting.unlink()
                elif time.monotonic() > until:
                    os.killpg(process.pid, signal.SIGKILL)
                time.sleep(_POLL_SECONDS)
            printed.seek(0)
            return subprocess.CompletedProcess(commands, process.returncode, printed.read())

    def _wait_settled(self) -> None:
        settings = self.current.settings
        for host in settings.hosts:
            Scene(self.current.place, settings, host=host).wait_settled(SOLVED_SECONDS)

    def check(self, *, wait_seconds: float = 20.0) -> Judgement:
        """Grade the lab in its current state."""
        return self.practice.check(self.current, wait_seconds=wait_seconds)

    def answer(self) -> None:
        """Mark the opening question as answered."""
        self.current.attempt.answered = True


@contextmanager
def bench(
    lab: Lab,
    engine: EtcdProgram | None,
    watching: Progress,
    *,
    look_seconds: float = POLL_SECONDS,
    within: Path | None = None,
) -> Iterator[Bench]:
    """Start a lab in a temporary directory, which is removed when the context exits. By default, the simulated kubelet
    polls the manifests more frequently than it does in a normal lab.
    """
    with tempfile.TemporaryDirectory(prefix="lab-", dir=within, ignore_cleanup_errors=True) as directory:
        practice = Practice(LabsDirectory(Path(directory)), os.environ)
        current, _ = practice.begin(lab, Start(engine, is_owned=True, look_seconds=look_seconds), watching)
        try:
            yield Bench(practice, current)
        finally:
            stop_supervisor(current.place)


def prove(lab: Lab, engine: EtcdProgram | None, tools: str, watching: Progress, now: Callable[[], float]) -> Proof:
    """Test that a reference solution solves a lab. Raises `LabFailed` if the lab remains unsolved, or if any success
    condition was already met before the solution ran.
    """
    begun = now()
    with bench(lab, engine, watching) as desk:
        watching.begin("checking the initial state", None)
        untouched = desk.check()
        if untouched.held:
            raise _failed(
                lab,
                f"the lab should start with none of its goals met, but {untouched.held} of them were already met "
                "before the solution was run",
            )
        watching.begin("running the solution", None)
        done = desk.run(f"set -e\n{lab.solution(tools)}")
        if done.returncode:
            raise _failed(lab, f"the solution exited with status {done.returncode}: {done.stdout[-1500:]}")
        desk.answer()
        watching.begin("checking the result", None)
        last: list[Judgement] = []

        def is_solved() -> bool:
            last[:] = [desk.check()]
            return last[0].is_solved

        if not wait_for(is_solved, SOLVED_SECONDS):
            missing = [f"{row.text}: {row.why}" for row in last[0].rows if row.why]
            raise _failed(lab, f"{'; '.join(missing)}\n{done.stdout[-1500:]}")
        engine_name = desk.current.settings.engine
        return Proof(lab.name, engine_name, tools, untouched.held, len(untouched.rows), now() - begun)


def _failed(lab: Lab, why: str) -> errors.BackstayError:
    return errors.LabFailed(f"the reference solution did not solve {lab.name}", why=why)
