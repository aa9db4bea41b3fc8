"""Two hundred pairs of runs on one target, and two hundred killed ones, of every command that writes."""

import pytest

from tests.support.faults.contended_commands import NAMES, contended


@pytest.mark.parametrize("seed", range(7, 17))
@pytest.mark.parametrize("name", NAMES)
def test_one_of_two_succeeds_and_a_killed_one_leaves_the_old_state_or_the_whole_result(
    name: str, seed: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    contended(name, 20, 20, seed, tmp_path_factory.mktemp("contending"))
