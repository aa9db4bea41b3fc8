"""Lab 2, `exam`: save, restore, point the manifest at it."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.exam import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(words, build=state.build, harm=state.harm, answer=judge.answer, facts=judge.FACTS)
