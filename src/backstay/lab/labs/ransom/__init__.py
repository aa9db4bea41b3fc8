"""Lab 10, `ransom`: an intruder was on the backup server, and etcd was emptied."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.ransom import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS, watched_key=state.BINDING)
