"""A part of a long proof for its own suite, the whole for `make soak`.

    def test_every_flipped_byte_is_found(sample: Sample) -> None:
        for place in sample(range(len(data)), 5):              # every fifth byte, or every byte

    @pytest.mark.parametrize("seed", few(range(8), 2))         # two seeds, or eight

A sample is the same in every run, so that a failure comes back. Only generated cases are sampled: written ones all run.
"""

from collections.abc import Sequence
from typing import Any, Protocol

import pytest


class Sample(Protocol):
    """The fixture `sample`: the cases to run out of all `cases`, of which one in `count` is enough for every day."""

    def __call__[Case](self, cases: Sequence[Case], count: int) -> Sequence[Case]: ...


def one_in[Case](cases: Sequence[Case], count: int) -> Sequence[Case]:
    """The first of every `count` cases."""
    return cases[::count]


def all_of[Case](cases: Sequence[Case], count: int) -> Sequence[Case]:
    """Every case."""
    return cases


def few(values: Sequence[Any], count: int) -> list[Any]:
    """Generated parameters, of which the test's own suite runs the first `count`, and `make soak` the others."""
    return [*values[:count], *(pytest.param(each, marks=pytest.mark.soak) for each in values[count:])]


def also_in_integration(values: Sequence[Any], count: int) -> list[Any]:
    """Parameters of a recovery or a lab. Its own suite runs all, and `make test-integration` also runs the first `count`."""
    return [*(pytest.param(each, marks=pytest.mark.integration) for each in values[:count]), *values[count:]]
