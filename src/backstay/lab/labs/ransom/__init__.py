"""Lab 10, `ransom`: an intruder has compromised the backup server, and etcd has been wiped."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.ransom import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `ransom` lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS, watched_key=state.BINDING)
