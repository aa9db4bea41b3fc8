"""Defines a lab: its text, its failure scenario and the conditions on which it is graded. Each lab has a directory
under `labs/`:

    words.toml            the displayed text: story, question, hints and lesson
    state.py              sets up the cluster and injects the failure
    judge.py              the correct answer, the success conditions and a diagnosis for each known mistake
    etcd.sh, backstay.sh  the two reference solutions, with explanations
"""

import functools
import importlib
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from backstay import errors
from backstay.lab.cluster.scene import Scene

NAMES = (
    "namespace",
    "exam",
    "quota",
    "certificates",
    "rotten",
    "cronjob",
    "friday",
    "secrets",
    "quorum",
    "ransom",
)
"""The names of all labs, in order of increasing difficulty."""

_FOLDER = Path(__file__).resolve().parent / "labs"


class Unsolvable(Exception):
    """Raised if the learner has destroyed something that is required to solve the lab. The message states what was lost."""


@dataclass(frozen=True, slots=True)
class Words:
    """The text that a lab displays. `answer` shows the syntax for answering the opening question, for example
    `lab answer PORT`.
    """

    name: str
    title: str
    minutes: int
    course: str
    skill: str
    story: str
    question: str
    answer: str
    hints: tuple[str, ...]
    lesson: str


@dataclass(frozen=True, slots=True)
class Fact:
    """A condition that the learner must meet to complete a lab. `why_not` returns an empty string if the condition is
    met, and otherwise a short diagnosis.

    If `is_kept` is set, the condition is true from the start and the learner must not break it. It is shown as met only
    once all preceding conditions are met. Until then, the learner may see the `still_safe` message, which says what has
    not been lost.
    """

    text: str
    why_not: Callable[[Scene], str]
    is_kept: bool = False
    still_safe: str = ""


def once(judge: Callable[[Scene], str]) -> Callable[[Scene], str]:
    """Cache the result of a grading function so that several conditions can reuse it during the same check."""
    return functools.lru_cache(maxsize=2)(judge)


def _nothing(scene: Scene) -> None:
    """Do nothing. This is the default for labs that do not need a separate failure injection step."""


@dataclass(frozen=True, slots=True)
class Lab:
    """A lab definition. `build` creates the host's files, and `harm` injects the failure into the running cluster.

    `answer` checks the learner's answer to the opening question. It returns an empty string if the answer is correct,
    otherwise a hint.
    """

    words: Words
    build: Callable[[Scene], None]
    answer: Callable[[Scene, str], str]
    facts: tuple[Fact, ...]
    harm: Callable[[Scene], None] = _nothing
    needs_etcd: bool = False
    scheme: str = "https"
    ports: tuple[str, ...] = ("client", "peer", "api-server")
    hosts: tuple[str, ...] = ("",)
    disk_mebibytes: int = 0
    beside: str = ""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Environment variables for the lab's shell. Values can refer to ports by name, as in `http://127.0.0.1:{side}`."""
    watched_key: str = ""
    """An etcd key that the learner must remove before the API server runs. If the key exists while the API server is
    running, `tools/api_server` records this for grading.
    """

    @property
    def name(self) -> str:
        """The lab's name, as used on the command line."""
        return self.words.name

    def solution(self, tools: str) -> str:
        """Return the reference solution script for `tools`, which is either `etcd` or `backstay`."""
        return (_FOLDER / self.name / f"{tools}.sh").read_text()


def name_of(typed: str) -> str:
    """Convert a lab number to the lab's name. Any other input is returned unchanged."""
    return {str(number): name for number, name in enumerate(NAMES, start=1)}.get(typed, typed)


def words_of(name: str) -> Words:
    """Load a lab's text without importing its code. Raises `LabUnknown` if the lab does not exist."""
    if name not in NAMES:
        raise errors.LabUnknown(
            f"the lab {name!r} does not exist", next_step=f"choose one of these labs: {', '.join(NAMES)}"
        )
    content = tomllib.loads((_FOLDER / name / "words.toml").read_text())
    return Words(**{**content, "name": name, "hints": tuple(content["hints"])})


def load(name: str) -> Lab:
    """Load the definition of a lab. Raises `LabUnknown` if the lab does not exist."""
    words = words_of(name)
    lab = importlib.import_module(f"backstay.lab.labs.{name}").make(words)
    assert isinstance(lab, Lab)
    return lab
