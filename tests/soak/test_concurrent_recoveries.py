"""Two hundred pairs of recoveries of one host, and two hundred that are killed at any time."""

import random

import pytest

from tests.support.incidents.broken_control_plane import BrokenControlPlane, broken, contend

__all__ = ["broken"]


@pytest.mark.parametrize("seed", range(7, 27))
def test_a_host_is_recovered_once_and_a_killed_recovery_goes_on(broken: BrokenControlPlane, seed: int) -> None:
    contend(broken, random.Random(seed), pairs=10, kills=10)
