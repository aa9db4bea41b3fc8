"""The questions in `questions.toml`, and their order: questions that were answered wrong come first."""

import random
import re
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Question:
    """One question about a `section` of the course. If it has a `fact`, `command` shows the right answer."""

    number: int
    section: int
    ask: str
    answer: str
    accept: tuple[str, ...] = ()
    fact: str = ""
    command: str = ""
    is_deed: bool = False
    """Whether the learner changes etcd instead of answering."""

    @property
    def is_judged(self) -> bool:
        """Whether the program can judge the answer; otherwise the learner judges it."""
        return bool(self.accept or self.fact)

    def accepts(self, answer: str) -> bool:
        """Whether one of the patterns matches the answer."""
        words = " ".join(answer.lower().split())
        return any(re.search(pattern, words) for pattern in self.accept)


def read_questions(section: int | None = None) -> tuple[Question, ...]:
    """All questions, or those of one section of the course."""
    text = Path(__file__).with_name("questions.toml").read_text()
    every = (
        Question(**{**entry, "accept": tuple(entry.get("accept", ()))}) for entry in tomllib.loads(text)["question"]
    )
    return tuple(question for question in every if section in (None, question.section))


def choose(questions: Sequence[Question], streaks: Mapping[str, int], count: int) -> list[Question]:
    """The next questions: first those answered wrong, then new ones, then those with the fewest right answers in a row."""

    def rank(question: Question) -> tuple[int, float]:
        streak = streaks.get(str(question.number))
        return (1 if streak is None else 0 if streak == 0 else 1 + streak, random.random())

    return sorted(questions, key=rank)[:count]
