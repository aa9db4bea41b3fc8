"""The program that the game day judges: this checkout, or the one whose `src` is in GAME_DAY_SOURCE."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.game_day.program import Program, loaded
from tests.support.samples.released_program import ROOT


@pytest.fixture(scope="session")
def program() -> Iterator[Program]:
    with loaded(Path(os.environ.get("GAME_DAY_SOURCE") or ROOT / "src").resolve()) as found:
        yield found
