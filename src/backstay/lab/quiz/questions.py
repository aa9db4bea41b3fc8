"""Loads the quiz questions from `questions.toml` and orders them so that incorrectly answered questions come first."""

import random
import re
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Question:
    """A quiz question about a `section` of the course. If `fact` is set, `command` is the command that displays the
    correct answer or makes the requested change.
    """

    number: int
    section: int
    ask: str
    answer: str
    accept: tuple[str, ...] = ()
    fact: str = ""
    command: str = ""
    is_deed: bool = False
    """Whether the question asks the learner to modify etcd instead of typing an answer."""

    @property
    def is_judged(self) -> bool:
        """Whether the answer can be graded automatically. If it cannot, learners grade it themselves."""
        return bool(self.accept or self.fact)

    def accepts(self, answer: str) -> bool:
        """Check whether the answer matches any of the `accept` patterns."""
        words = " ".join(answer.lower().split())
        return any(re.search(pattern, words) for pattern in self.accept)


def read_questions(section: int | None = None) -> tuple[Question, ...]:
    """Return all quiz questions, or only the questions for the given section of the course."""
    text = Path(__file__).with_name("questions.toml").read_text()
    every = (
        Question(**{**entry, "accept": tuple(entry.get("accept", ()))}) for entry in tomllib.loads(text)["question"]
    )
    return tuple(question for question in every if section in (None, question.section))


def choose(questions: Sequence[Question], streaks: Mapping[str, int], count: int) -> list[Question]:
    """Select the next `count` questions. Incorrectly answered questions come first, then new questions, then those with
    the fewest consecutive correct answers.
    """

    def rank(question: Question) -> tuple[int, float]:
        streak = streaks.get(str(question.number))
        return (1 if streak is None else 0 if streak == 0 else 1 + streak, random.random())

    return sorted(questions, key=rank)[:count]
