"""Lab 3, `quota`: the store is full although nobody has changed anything."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.quota import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(words, build=state.build, harm=state.harm, answer=judge.answer, facts=judge.FACTS)
