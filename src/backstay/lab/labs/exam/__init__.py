"""Lab 2, `exam`: save a snapshot, restore a backup and update etcd's manifest to use the restored data."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.exam import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `exam` lab."""
    return Lab(words, build=state.build, harm=state.harm, answer=judge.answer, facts=judge.FACTS)
