"""Helpers that run a sample of an exhaustive test in its regular suite and all cases in `make soak`.

    def test_every_flipped_byte_is_found(sample: Sample) -> None:
        for place in sample(range(len(data)), 5):              # every fifth byte, or every byte

    @pytest.mark.parametrize("seed", few(range(8), 2))         # two seeds, or eight

Samples are deterministic, so failures are reproducible.
"""

from collections.abc import Sequence
from typing import Any, Protocol

import pytest


class Sample(Protocol):
    """The type of the `sample` fixture, which selects one in every `count` cases in a regular run and all cases in the
    soak suite.
    """

    def __call__[Case](self, cases: Sequence[Case], count: int) -> Sequence[Case]: ...


def one_in[Case](cases: Sequence[Case], count: int) -> Sequence[Case]:
    """Return every `count`-th case, starting with the first."""
    return cases[::count]


def all_of[Case](cases: Sequence[Case], count: int) -> Sequence[Case]:
    """Return all cases, ignoring `count`."""
    return cases


def few(values: Sequence[Any], count: int) -> list[Any]:
    """Return `values` as test parameters, of which the first `count` run in the test's regular suite and the rest in
    `make soak`.
    """
    return [*values[:count], *(pytest.param(each, marks=pytest.mark.soak) for each in values[count:])]


def also_in_integration(values: Sequence[Any], count: int) -> list[Any]:
    """Return `values` as parameters for a recovery or lab test. The first `count` cases are marked so that they also
    run in `make test-integration`.
    """
    return [*(pytest.param(each, marks=pytest.mark.integration) for each in values[:count]), *values[count:]]
