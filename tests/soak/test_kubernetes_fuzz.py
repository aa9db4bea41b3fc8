"""Hostile values for everything above the decoder of Kubernetes objects: ten minutes of them, from the seed of the run."""

import subprocess
import sys

import pytest

PARTS, SECONDS = 10, 60


@pytest.mark.parametrize("part", range(PARTS))
def test_no_stored_value_crashes_a_printer(part: int, pytestconfig: pytest.Config) -> None:
    seed = (pytestconfig.getoption("--seed") * PARTS + part) * 1000
    ended = subprocess.run(
        [sys.executable, "-m", "tests.support.kubernetes.kubernetes_fuzz", "--seconds", str(SECONDS), "--seed", str(seed)],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert ended.returncode == 0, ended.stdout[-6000:]
