"""The long lives of an installation (`tests/support/life`). A failure prints its seed, and a script of what was typed.

make soak PYTEST_ARGS='tests/soak/test_whole_lives.py -k seed-7618'
"""

from pathlib import Path

import pytest

from tests.support.life.plans import SEEDS, Plan, Setup, draw
from tests.support.life.promises import live
from tests.support.life.user import BrokenPromise
from tests.support.samples.released_program import source_of

pytestmark = pytest.mark.timeout(3600)

FAULTY_RELEASE = "a9cc21ad"
"""The commit of 0.6.0."""
FAULTS_OF_RELEASE = {
    "overwritten-key": (Setup(is_encrypted=True), "no alert after overwritten-key"),
    "filling-disk": (Setup(), "no alert after filling-disk"),
    "defragmentation": (Setup(far="bucket"), "an alarm after defragmentation"),
    "new-account-key": (Setup(is_apart=True, is_encrypted=True), "no backup has the key of the Secrets"),
    "lost-machine": (Setup(), "the alarm after the loss of all machines has no end"),
}
"""For an event, a set-up in which 0.6.0 breaks a promise."""


@pytest.mark.parametrize("seed", SEEDS, ids="seed-{}".format)
def test_backstay_keeps_its_promises_in_a_long_life(seed: int, tmp_path: Path) -> None:
    live(draw(seed), tmp_path)


@pytest.mark.parametrize("event", FAULTS_OF_RELEASE)
def test_the_faults_of_an_earlier_release_are_found(event: str, tmp_path: Path) -> None:
    setup, fault = FAULTS_OF_RELEASE[event]
    with pytest.raises(BrokenPromise, match=fault):
        live(Plan(setup=setup, events=(event,)), tmp_path, source_of(FAULTY_RELEASE, tmp_path / "source"))
