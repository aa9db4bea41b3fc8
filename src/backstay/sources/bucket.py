"""Downloads files that other tools have uploaded to a bucket, such as snapshots from k3s, RKE2 or talos-backup.

Reading a snapshot requires random access, so the whole file is downloaded and then opened like a local file.
`resolve.buckets` locates these files by URL.
"""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore
from backstay.durable import LocalDisk, scratch_directory, translated
from backstay.durable.free_space import require_room
from backstay.errors.known_values import known
from backstay.snapshot.opened.downloads import ADDRESS_FILE, path_of
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class BucketFile:
    """An object in an open blob store. `address` is its URL for display. `typed` is the full URL including its
    parameters, as the user would enter it in a command.
    """

    store: BlobStore
    blob: Blob
    address: str
    typed: str

    def download(self, directory: Path, progress: Progress, *, length: int | None = None) -> Path:
        """Download the file, or its first `length` bytes, to a path under `directory` that only the current user can
        read.

        Raises `TargetFull`, `SourceChanged` or an error from the storage backend.
        """
        path = path_of(self.address, directory)
        size = self.blob.size if length is None else min(length, self.blob.size)
        require_room(directory, size, f"the download of `{self.address}`", next_step=_ELSEWHERE)
        progress.begin(f"downloading {path.name}", size)
        with translated(path):
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            (directory / ADDRESS_FILE).write_text(self.typed)
            # Request one extra byte to detect whether the object has grown.
            chunks = self.store.get(self.blob.name, length=size + 1 if length is None else size)
            with open(path, "wb", buffering=0, opener=_private) as file, closing(chunks):
                for chunk in chunks:
                    LocalDisk().write(file.fileno(), [chunk])
                    progress.advance(len(chunk))
                if file.tell() != size:
                    raise errors.SourceChanged(
                        f"`{self.address}` was modified while it was being downloaded", where=self.address
                    )
            os.utime(path, (self.blob.modified.timestamp(),) * 2)
        return path

    @contextmanager
    def downloaded(self, scratch: Path, progress: Progress) -> Iterator[Path]:
        """Download the file to a temporary directory under `scratch` and yield its path. The file is removed even if
        the process is killed. Use `shown` to format the path in messages.
        """
        with scratch_directory(scratch, in_clear=True) as directory:
            path = self.download(directory, progress)
            progress.finish()
            with known(file=self.typed, download=(str(path), self.typed)):
                yield path


_ELSEWHERE = "set TMPDIR to a directory with enough free space for the file"


def _private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)
