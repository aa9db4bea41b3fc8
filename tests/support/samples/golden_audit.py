"""Generates golden data for an alert silence and for the operator actions in the audit log (the operations record):
`python -m tests.support.samples.golden_audit`.
"""

import tarfile
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.crypto.signatures import read_signing_key
from backstay.repository.notes.silence import Silence, put_silence
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import append
from backstay.repository.repository import Repository, open_repository

DATA = Path(__file__).parents[2] / "data/repository"
TIME = datetime(2027, 1, 10, tzinfo=UTC)
SILENCE = Silence(TIME, TIME + timedelta(hours=2), "upgrade", "alice")
ENTRIES = (
    Entry(kind=Kind.SILENCE, time=TIME, host="cp1", user="alice", until=SILENCE.until, reason="upgrade"),
    Entry(kind=Kind.SILENCE, time=TIME, host="cp1", user="alice"),
    Entry(kind=Kind.DEFRAGMENTATION, time=TIME, host="cp1", count=3, milliseconds=4200),
    Entry(kind=Kind.OBJECT_RESTORE, time=TIME, host="cp1", user="alice", count=12),
    Entry(kind=Kind.KEY_RESTORE, time=TIME, host="cp1", user="alice", count=2),
    Entry(kind=Kind.MOVE, time=TIME, host="cp1", user="alice", origin="/mnt/old", destination="s3://new/etcd"),
)


def host_repository(directory: Path) -> Repository:
    """Unpack and open the repository to which the golden files belong."""
    with tarfile.open(DATA / "host-6084967.tar.xz") as archive:
        archive.extractall(directory, filter="data")
    return open_repository(LocalStore(next(directory.rglob("place"))), ())


def main() -> None:
    """Write `audit.tar.xz`, failing if it already exists."""
    with tempfile.TemporaryDirectory() as name:
        repository = host_repository(Path(name))
        key = read_signing_key(next(Path(name).rglob("signing.key")).read_text(), "signing.key")
        put_silence(repository, "prod", SILENCE, key)
        append(repository, "prod", ENTRIES, key)
        with tarfile.open(DATA / "audit.tar.xz", "x:xz") as archive:
            for directory in ("silences", "record"):
                archive.add(Path(repository.store.location, directory), directory)


if __name__ == "__main__":
    main()
