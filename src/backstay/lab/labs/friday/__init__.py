"""Lab 7, `friday`: 18:30, the disk under etcd is full, and the database is damaged."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.friday import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(
        words,
        build=state.build,
        harm=state.harm,
        answer=judge.answer,
        facts=judge.FACTS,
        disk_mebibytes=state.DISK_MEBIBYTES,
    )
