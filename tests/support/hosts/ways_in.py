"""The ways in to one cluster, with one interface: on a host, with --hosts, and with --statefulset.

Printed commands never reach a shell. Each way types only those of backstay, and only if they are written for that way.
"""

import contextlib
import json
import shlex
import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from io import StringIO
from pathlib import Path
from typing import Any, NamedTuple

from backstay.cli.app import run
from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.laptop import Laptop
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet
from tests.support.incidents.busy_machine import judged

MOST_STEPS = 4
_SKIPPED = ("--skip", "clock,space,releases")
"""These checks judge the machine that runs the tests, and the calendar."""


class Answer(NamedTuple):
    """`data` is the result of a command, or its error."""

    status: int
    data: Any

    @property
    def code(self) -> str:
        """Of the error; empty if there is none."""
        return self.data["code"] if self.data.get("level") == "error" else ""

    @property
    def commands(self) -> list[str]:
        """The commands that an error offers."""
        return commands_in(self.data["next"])


class Look(NamedTuple):
    """What the commands say that change nothing.

    `advice` is doctor's NEXT without the options of the way in, or `decision`. `plan` is the code with which `recover --plan`
    refuses, or what it would do: `join cp2`, `bootstrap cp3`.
    """

    cause: str
    advice: str
    plan: str


class Way(ABC):
    """`selection` has the options with which each printed command must name the cluster."""

    selection: Sequence[str] = ()

    @abstractmethod
    def run(self, *words: str | Path) -> Answer:
        """Run `backstay WORDS` with `-o json`."""

    def doctor(self, *words: str) -> Any:
        answer = self.run("doctor", *_SKIPPED, *words)
        assert not answer.code, answer
        return judged(answer.data)

    def look(self) -> Look:
        said, plan = self.doctor(), self.run("recover", "--plan")
        is_needed = said["cause"] != "none" and not said["decision"]
        advice = (
            shlex.join(self.words_of(said["next_command"])) if is_needed else "decision" if said["decision"] else ""
        )
        return Look(said["cause"], advice, plan.code or self._summary(plan.data))

    def type(self, line: str, *more: str) -> Answer:
        """Type a printed command, and confirm it."""
        words = self.words_of(line)
        return self.run(*words, *(_SKIPPED if words[0] == "doctor" else ()), *more, "--yes")

    def follow(self) -> str:
        """Type doctor's NEXT until it ends. Returns `healthy`, `decision`, or the code of the error that has stopped it."""
        for _ in range(MOST_STEPS):
            said = self.doctor()
            if said["cause"] == "none" or said["decision"]:
                return "healthy" if said["cause"] == "none" else "decision"
            if code := self.type(said["next_command"]).code:
                return code
        raise AssertionError("the advice does not end")

    def words_of(self, line: str) -> list[str]:
        """The arguments of a printed command, without `selection`."""
        words = shlex.split(line.removeprefix("sudo "), comments=True)
        end = 2 + len(self.selection)
        assert (words[0], words[2:end]) == ("backstay", [*self.selection]), f"`{line}` is not for this way in"
        return [words[1], *words[end:]]

    def _summary(self, plan: Any) -> str:
        doing = {
            action: [row["member"] for row in plan["hosts"] if row["action"] == action]
            for action in ("bootstrap", "join")
        }
        return next(f"{action} {','.join(members)}" for action, members in doing.items() if members)


class OnHost(Way):
    """The commands run in this process, with the variables that a session of `Laptop` has on that host."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane

    def run(self, *words: str | Path) -> Answer:
        state = self.plane.path("/var/lib/backstay")
        environment = {"BACKSTAY_HOST_ROOT": str(self.plane.root), "BACKSTAY_STATE_DIR": str(state), "PATH": ""}
        out, err = StringIO(), StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run([*map(str, words), "--quiet", "-o", "json"], environment)
        sys.stdout.write(f"{self.plane.name}$ backstay {' '.join(map(str, words))}\n{err.getvalue()}{out.getvalue()}")
        return _answer(status, out.getvalue(), err.getvalue())

    def _summary(self, plan: Any) -> str:
        return f"{'bootstrap' if 'revision_before' in plan else 'join'} {self.plane.name}"


class OverSsh(Way):
    def __init__(self, laptop: Laptop) -> None:
        self.laptop, self.selection = laptop, ("--hosts", laptop.hosts)

    def run(self, *words: str | Path) -> Answer:
        done = self.laptop.run(*words, "--quiet", "-o", "json")
        return _answer(done.returncode, done.stdout, done.stderr)


class InPods(Way):
    selection = ("--statefulset", "shop/etcd", "--image", "backstay")

    def __init__(self, pods: SimulatedStatefulSet) -> None:
        self._pods = pods

    def run(self, *words: str | Path) -> Answer:
        return Answer(*self._pods.run(*words))


def commands_in(text: str) -> list[str]:
    """The commands of `recover` that a message has between backticks."""
    return [part for part in text.split("`")[1::2] if "backstay recover" in part]


def _answer(status: int, out: str, err: str) -> Answer:
    return Answer(status, json.loads((out or err).splitlines()[-1]))
