"""Two hundred pairs of recoveries of one host, and two hundred that are killed at any time."""

from __future__ import annotations

import random

import pytest

from tests.support.broken_control_plane import BrokenControlPlane, broken, contend

__all__ = ["broken"]

pytestmark = pytest.mark.soak


def test_a_host_is_recovered_once_and_a_killed_recovery_goes_on(broken: BrokenControlPlane) -> None:
    contend(broken, random.Random(7), pairs=200, kills=200)
