"""Lab 5, `rotten`: four backups are left, of a job that always reported success."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.rotten import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS)
