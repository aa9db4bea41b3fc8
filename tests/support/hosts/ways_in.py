"""A common interface for the three ways to run backstay against a cluster: locally on a host, with `--hosts` and with
`--statefulset`.

Commands suggested in backstay's output are never passed to a shell. They are only run if they are backstay commands
that use the same access method.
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
"""The option that skips checks whose results depend on the test machine or the current date."""


class Answer(NamedTuple):
    """The outcome of a command. `data` is its parsed JSON result or error."""

    status: int
    data: Any

    @property
    def code(self) -> str:
        """The error code, or an empty string if there was no error."""
        return self.data["code"] if self.data.get("level") == "error" else ""

    @property
    def commands(self) -> list[str]:
        """The recovery commands suggested by the error."""
        return commands_in(self.data["next"])


class Look(NamedTuple):
    """A summary of the output of the read-only commands `doctor` and `recover --plan`.

    * `advice`: the next command that `doctor` suggests, without the options that select the cluster. It is the string
      "decision" if the operator must decide, and empty if the cluster is healthy.
    * `plan`: the planned action, such as `join cp2` or `bootstrap cp3`, or the error code if `recover --plan` fails.
    """

    cause: str
    advice: str
    plan: str


class Way(ABC):
    """A method of accessing a cluster. `selection` holds the options that every suggested command must use to select
    the cluster.
    """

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
        """Run a command that backstay suggested, with `--yes`."""
        words = self.words_of(line)
        return self.run(*words, *(_SKIPPED if words[0] == "doctor" else ()), *more, "--yes")

    def follow(self) -> str:
        """Repeatedly run the next command that `doctor` suggests. Return `healthy`, `decision` or the code of the error
        that stopped the sequence.
        """
        for _ in range(MOST_STEPS):
            said = self.doctor()
            if said["cause"] == "none" or said["decision"]:
                return "healthy" if said["cause"] == "none" else "decision"
            if code := self.type(said["next_command"]).code:
                return code
        raise AssertionError("the advice does not end")

    def words_of(self, line: str) -> list[str]:
        """Return the arguments of a suggested command, without the cluster selection options."""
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
    """Runs commands in-process on one host, with the environment that a `Laptop` SSH session would have there."""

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
    """Return the `backstay recover` commands that appear in backticks in `text`."""
    return [part for part in text.split("`")[1::2] if "backstay recover" in part]


def _answer(status: int, out: str, err: str) -> Answer:
    return Answer(status, json.loads((out or err).splitlines()[-1]))
