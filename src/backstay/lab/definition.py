"""The definition of a lab: its texts, its broken state, and the facts by which it is judged. Each lab has a folder in `labs/`.

labs/exam/words.toml            the text on the screen: story, question, hints, lesson
          state.py              creates the state and breaks it
          judge.py              the answer to the question, the facts, and a sentence for each known mistake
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
"""All labs, from easy to hard."""

_FOLDER = Path(__file__).resolve().parent / "labs"


class Unsolvable(Exception):
    """The learner has destroyed something that is needed; the text names it."""


@dataclass(frozen=True, slots=True)
class Words:
    """The texts of a lab. `answer` shows how to answer the opening question: `lab answer PORT`."""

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
    """A condition that must hold. `why_not` returns "" if it does, else one sentence about the problem.

    If `is_kept`, the condition holds from the start and must still hold at the end. It is shown as met only after all facts before
    it are met. Until then, `still_safe` tells the learner what is not lost.
    """

    text: str
    why_not: Callable[[Scene], str]
    is_kept: bool = False
    still_safe: str = ""


def once(judge: Callable[[Scene], str]) -> Callable[[Scene], str]:
    """Cache the result of a judge function that other facts of the same check use again."""
    return functools.lru_cache(maxsize=2)(judge)


def _nothing(scene: Scene) -> None:
    """The default for labs that have nothing to do in this step."""


@dataclass(frozen=True, slots=True)
class Lab:
    """One lab. `build` creates the files of the host, and `harm` breaks the running cluster.

    `answer` takes the learner's answer to the opening question, and returns "" if it is correct, else a hint.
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
    """Variables of the shell; ports are inserted by name: `http://127.0.0.1:{side}`."""
    watched_key: str = ""
    """This key must not exist while the API server runs. If it does, `tools/api_server` records that for the judge."""

    @property
    def name(self) -> str:
        """The name that users type."""
        return self.words.name

    def solution(self, tools: str) -> str:
        """The reference solution with etcd's tools or with backstay's."""
        return (_FOLDER / self.name / f"{tools}.sh").read_text()


def name_of(typed: str) -> str:
    """The name of the lab with this number in the list. Any other text is returned unchanged."""
    return {str(number): name for number, name in enumerate(NAMES, start=1)}.get(typed, typed)


def words_of(name: str) -> Words:
    """The texts of a lab, without loading its code. Raises `LabUnknown`."""
    if name not in NAMES:
        raise errors.LabUnknown(
            f"the lab {name!r} does not exist", next_step=f"choose one of these labs: {', '.join(NAMES)}"
        )
    content = tomllib.loads((_FOLDER / name / "words.toml").read_text())
    return Words(**{**content, "name": name, "hints": tuple(content["hints"])})


def load(name: str) -> Lab:
    """A lab, ready to start. Raises `LabUnknown`."""
    words = words_of(name)
    lab = importlib.import_module(f"backstay.lab.labs.{name}").make(words)
    assert isinstance(lab, Lab)
    return lab
