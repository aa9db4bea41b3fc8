"""Helpers for comparing the Rust extension with the Python implementation on random key-value records."""

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest import mock

from backstay.errors import BackstayError
from backstay.formats import mvcc
from backstay.runtime import native


@contextmanager
def without_extension() -> Iterator[None]:
    with mock.patch.object(native, "absent", "a test turned it off"):
        yield


def both[Result](action: Callable[[], Result]) -> tuple[Result | str, Result | str]:
    """Run `action` with and without the Rust extension, and return the result or error message of each run."""
    found = answer_of(action)
    with without_extension():
        return found, answer_of(action)


def answer_of[Result](action: Callable[[], Result]) -> Result | str:
    try:
        return action()
    except BackstayError as problem:
        return str(problem)


def random_records(chance: random.Random) -> list[mvcc.Record]:
    """Generate a random etcd history that occasionally contains an invalid record."""
    lives: dict[bytes, tuple[int, int]] = {}
    made = []
    for main in range(2, chance.choice([3, 40, 900])):
        for sub in range(chance.choice([1, 1, 1, 3])):
            key = b"/%d" % chance.randrange(40) * chance.choice([1, 1, 60])
            if key in lives and chance.random() < 0.2:
                del lives[key]
                made.append(mvcc.Record(mvcc.RevisionKey(main, sub, tombstone=True), mvcc.KeyValue(key)))
                continue
            create, version = lives.get(key, (main, 0))
            lives[key] = create, version + 1
            if chance.random() < 0.0003:
                version += 1
            lease = chance.choice([0, 0, 7, -5, 1 << 62])
            value = bytes(chance.choice([0, 5, 130, 5000]))
            made.append(
                mvcc.Record(mvcc.RevisionKey(main, sub), mvcc.KeyValue(key, create, main, version + 1, value, lease))
            )
    return made
