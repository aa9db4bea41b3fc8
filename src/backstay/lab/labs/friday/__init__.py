"""Lab 7, `friday`: at 18:30 on a Friday, etcd's disk is full and its database is corrupt."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.friday import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `friday` lab."""
    return Lab(
        words,
        build=state.build,
        harm=state.harm,
        answer=judge.answer,
        facts=judge.FACTS,
        disk_mebibytes=state.DISK_MEBIBYTES,
    )
