"""Lab 3, `quota`: etcd has reached its storage quota although no user has changed anything."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.quota import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `quota` lab."""
    return Lab(words, build=state.build, harm=state.harm, answer=judge.answer, facts=judge.FACTS)
