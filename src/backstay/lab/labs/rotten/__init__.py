"""Lab 5, `rotten`: etcd's data is lost, and all that remains is four backups from a job that always reported success."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.rotten import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `rotten` lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS)
