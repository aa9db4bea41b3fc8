"""Killed at any durable step, a restore leaves no directory under its final name that is not whole."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.crash.restore_then_die import restore_shape
from tests.support.etcd.directory_contents import ROOT, contents, names_at
from tests.support.etcd.restores import golden_snapshot
from tests.support.faults.faulty_disk import DEAD, CountingDisk


@pytest.mark.extended
@pytest.mark.parametrize("shape", ["log-elsewhere", "one-member", "all-members"])
def test_a_killed_restore_leaves_nothing_that_is_not_whole(shape: str, tmp_path: Path) -> None:
    source = golden_snapshot("3.5.35", tmp_path)
    counting = CountingDisk()
    whole = tmp_path / "whole"
    whole.mkdir()
    restore_shape(shape, source, whole, counting)
    wanted = contents(whole)
    place = tmp_path / "killed"
    place.mkdir()
    done = subprocess.run(
        [sys.executable, "-m", "tests.crash.restore_then_die", source, place, shape, str(counting.steps)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=240,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    deaths = dict(line.split() for line in done.stdout.splitlines())
    assert len(deaths) == 2 * counting.steps
    assert set(deaths.values()) == {str(DEAD)}
    outcomes = {name: names_at(place / name) for name in deaths}
    for name, names in outcomes.items():
        for final in names:
            found = contents(place / name / final)
            assert found == contents(whole / final), (
                f"{final} after {name}, {counting.log[int(name.split('-')[0]) - 1]}"
            )
        if "log" in names and "data" not in names:
            assert len(names) == 1  # the log never comes after the database
        if not names:
            restore_shape(shape, source, place / name, CountingDisk())
            assert contents(place / name) == wanted, f"a restore after {name} is not whole"
    assert outcomes["1-before"] == []
    assert contents(place / f"{counting.steps}-after") == wanted
