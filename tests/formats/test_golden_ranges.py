"""In the repositories of every release, reading some ranges of keys gives what a pass over everything gives."""

import random
import tarfile
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import read_identities
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points import key_reader
from backstay.repository.repository import open_repository
from backstay.sources.repository.open import open_state
from tests.support.backups.ranged_reads import assert_ranges_equal_the_whole

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "repository"
REPOSITORIES = [
    *((name, folder, "identity") for name in ("format-1", "format-1-faded") for folder in ("sealed", "plaintext")),
    *(
        (name, "place", "operator.key")
        for name in ("host-6084967", "archive-79c1ae57", "archive-994594d4", "archive-numbered", "repaired")
    ),
]


@pytest.mark.parametrize(("name", "folder", "identity"), REPOSITORIES)
def test_ranges_equal_the_whole_in_every_backup_and_moment(
    name: str, folder: str, identity: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(key_reader, "_SMALL_BYTES", 0)  # so that the extension checks each pass
    with tarfile.open(GOLDEN / f"{name}.tar.xz") as archive:
        archive.extractall(tmp_path)
    identities = read_identities((tmp_path / identity).read_text(), identity)
    repository = open_repository(LocalStore(tmp_path / folder), identities)
    points = read_catalogue(repository).points
    timeline, chance = Timeline(repository, points), random.Random(1)
    windows = [window for point in points for window in timeline.after(point) if window.end > window.start]
    assert points
    assert windows or not name.startswith("archive")
    for state in (*map(State, points), *(State.within(window, window.end) for window in windows)):
        assert_ranges_equal_the_whole(open_state(repository, state), chance)
