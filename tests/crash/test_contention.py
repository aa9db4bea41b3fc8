"""One target, one writer: of every command that writes, a pair at once and a killed run; `make soak` has two hundred of each."""

from pathlib import Path

import pytest

from tests.support.faults.contended_commands import NAMES, contended


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("name", NAMES)
def test_one_of_two_succeeds_and_a_killed_one_leaves_the_old_state_or_the_whole_result(
    name: str, tmp_path: Path
) -> None:
    contended(name, 1, 2, 1, tmp_path)
