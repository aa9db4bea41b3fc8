"""The forwarding note that the first release with such notes wrote."""

import tarfile
from datetime import UTC, datetime
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.repository.notes.forwarding import read_forwarding
from backstay.repository.repository import open_repository

DATA = Path(__file__).parents[1] / "data/repository"


def test_the_golden_forwarding_note_is_read(tmp_path: Path) -> None:
    with tarfile.open(DATA / "host-6084967.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    repository = open_repository(LocalStore(next(tmp_path.rglob("place"))), ())
    assert read_forwarding(repository) is None
    repository.store.put(f"moved/{repository.id}", (DATA / "forwarding.json").read_bytes())
    note = read_forwarding(repository)
    assert note == ("s3://new-bucket/etcd", repository.trust.writers[0].label, datetime(2027, 1, 9, tzinfo=UTC))
