"""`kill -9` before each durable step of the backup after a loss, and of the one after the return of the data, loses no hold."""

import itertools
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.history.last_backups import all_last_backups
from tests.support.backups.both_places import BREAK, PLACES, BothPlaces, both_places

_WRITTEN = {"near": ("near/manifests", "near/holds", "near/releases"), "files": ("files",)}
"""Where the sequence writes. `test_backup_killed` has the other files of a repository."""


@pytest.fixture
def places(tmp_path: Path) -> Iterator[BothPlaces]:
    with both_places(tmp_path) as places:
        places.copy_disk("good")
        places.night()
        yield places


def killed_nights(places: BothPlaces, place: str) -> Iterator[bool]:
    """Play the next night again for each durable step in `place`, and kill it there. Yields whether it has stored its backup."""
    (last,) = (own[-1] for own in all_last_backups(places.root / "cp1") if own[-1].location.endswith(place))
    directories = [str(places.root / directory) for directory in (*_WRITTEN[place], last.path.parent)]
    with subprocess.Popen(
        [sys.executable, Path(__file__).with_name("run_then_die.py")],
        env=os.environ | places.hosts.environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as runner:
        for step in itertools.count(1):
            with places.trial():
                places.hosts.wait(hours=1)
                print(json.dumps([step, places.hosts.now().isoformat(), directories]), file=runner.stdin, flush=True)
                if (status := int(runner.stdout.readline())) != -signal.SIGKILL:
                    break
                yield place in places.count_night()
    assert status in (0, 3)
    assert step > 5, "pending, the backup, its hold, the fingerprint, and the end of pending"


@pytest.mark.extended
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("accident", ["emptied", "deleted", "reverted"])
def test_the_backup_before_a_loss_gets_its_hold(places: BothPlaces, place: str, accident: str) -> None:
    if accident == "emptied":
        places.start_on(None)
    elif accident == "deleted":
        places.delete(range(15))
    else:
        with places.reverted():
            places.night()
    for is_stored in killed_nights(places, place):
        assert not is_stored or places.seen()[place].findings == {BREAK}
        places.night()
        places.expect(BREAK, held=[2 if accident == "reverted" else 1])


@pytest.mark.extended
@pytest.mark.parametrize("place", PLACES)
def test_data_that_comes_back_and_goes_again_is_held_in_its_last_backup(places: BothPlaces, place: str) -> None:
    places.start_on(None)
    places.night()
    places.start_on("good")
    for is_stored in killed_nights(places, place):
        places.start_on(None)
        places.night()
        assert places.seen()[place] == ({BREAK}, {3 if is_stored else 1})
        places.start_on("good")
