"""Lab 8, `secrets`: anyone who reads etcd's disk can read the Secrets."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.secrets import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS)
