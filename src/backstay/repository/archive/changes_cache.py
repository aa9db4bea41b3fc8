"""A local, encrypted cache of the last change to each key in the change archive (see `last_changes.py`), so that each
day's batches are decoded only once.

Each cache entry covers a chain of batches from the first batch up to a particular one. The entry's name is derived from
the name of that last batch, whose hash covers the whole chain. The entry's encryption key is derived from the daily
keys of all the batches, so reading or forging an entry requires the same keys as reading the batches. An entry that
cannot be decrypted is treated as missing.

The cache saves only the decryption and decompression. Callers still verify every stored batch against the SHA-256 in
its name.
"""

import hashlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from backstay.blobs.wrappers.cache import BlockFiles
from backstay.repository.archive.batches import Batch
from backstay.repository.compression import pack, unpack

_LIMIT_BYTES = 256 << 20
_BATCHES_PER_ENTRY = 256
"""The number of archive batches between two retained cache entries. With a smaller interval, a week of changes might
not fit in the cache. With a larger one, a restore would have to decode more batches after the nearest entry.
"""
_NONCE_BYTES = 12
_KEY_BYTES = 32
_PURPOSE = b"backstay/v1 last changes "
"""A domain separator included in every entry's name and key. Change it when the entry format changes, so that older
entries are ignored.
"""


class CachedChanges(NamedTuple):
    """The cached result of reading a chain of archive batches: the latest change to each key.

    `batches` is the number of batches covered, counted from the start of the chain. The changes are stored as frames,
    each with its record count, plus a list of deleted keys.
    """

    batches: int
    frames: list[tuple[bytes, int]]
    deleted: list[tuple[bytes, int]]


class ChangesCache:
    """A cache of decoded archive batches for an encrypted repository, stored in `directory`. Disk errors are ignored,
    and the directory can safely be deleted.
    """

    def __init__(self, directory: Path) -> None:
        self._files = BlockFiles(directory, _LIMIT_BYTES, "`state_dir` in backstay.toml")

    def longest(self, chain: Sequence[Batch]) -> CachedChanges | None:
        """Return the cache entry that covers the longest prefix of the batches in `chain`, or None if no prefix is cached."""
        for count in range(len(chain), 0, -1):
            sealed = self._files.read(_name(chain[count - 1]))
            if sealed is None or len(sealed) < _NONCE_BYTES:
                continue
            try:
                content = _cipher(chain[:count]).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
            except InvalidTag:
                continue
            entry = msgspec.msgpack.decode(content, type=CachedChanges)
            return entry._replace(frames=[(unpack(frame, "the cache"), items) for frame, items in entry.frames])
        return None

    def add(self, chain: Sequence[Batch], entry: CachedChanges) -> None:
        """Cache the combined changes of all archive batches in `chain`, and remove the recent cache entries that this
        makes redundant.
        """
        packed = entry._replace(frames=[(pack(frame), items) for frame, items in entry.frames])
        nonce = os.urandom(_NONCE_BYTES)
        self._files.write(_name(chain[-1]), nonce + _cipher(chain).encrypt(nonce, msgspec.msgpack.encode(packed), None))
        for batch in chain[len(chain) - len(chain) % _BATCHES_PER_ENTRY : -1]:
            self._files.remove(_name(batch))


def _name(last: Batch) -> str:
    return hashlib.sha256(_PURPOSE + last.reader.name.encode()).hexdigest()


def _cipher(chain: Sequence[Batch]) -> AESGCM:
    secrets = []
    for epoch in dict.fromkeys(batch.reader.epoch for batch in chain):
        assert epoch is not None, "a plaintext repository has no cache"
        secrets.append(epoch.secret)
    info = _PURPOSE + chain[-1].reader.name.encode()
    return AESGCM(HKDF(SHA256(), _KEY_BYTES, None, info).derive(b"".join(secrets)))
