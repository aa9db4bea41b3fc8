"""Find the EncryptionConfigurations of this host's API server and of the backups in a repository, so that the user does
not have to specify them.
"""

import threading
from collections.abc import Iterator
from contextlib import suppress

from backstay import errors
from backstay.kube.encryption.decryption import Decryption, label_of
from backstay.kube.values import Problem
from backstay.resolve.host_root import host_root
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.telemetry import SilentReporter
lazy from backstay.backups.companions.host_keys import read_host_keys
lazy from backstay.backups.companions.paths import encryption_configurations
lazy from backstay.crypto.object_encryption import ObjectClass
lazy from backstay.host.discovery import HostFiles, discover
lazy from backstay.kube.encryption import plugin_at, read_configuration
lazy from backstay.repository.lineage.catalogue import read_catalogue
lazy from backstay.repository.points.companions import companions_of, contents_of
lazy from backstay.repository.points.reader import PointReader


class KnownKeys(Decryption):
    """A decryptor that loads additional EncryptionConfigurations on demand when the loaded ones cannot decrypt a value."""

    def __init__(self, sources: Sources, source: str) -> None:
        super().__init__({})
        self._read: list[Decryption] = []
        self._unread = _configurations(sources, source)
        self._lock = threading.Lock()

    def open(self, etcd_key: bytes, group_resource: str, value: bytes) -> bytes | Problem:
        with self._lock:
            for keys in self._each():
                if isinstance(opened := keys.open(etcd_key, group_resource, value), bytes):
                    return opened
        return Problem("encrypted", label_of(value))

    def _each(self) -> Iterator[Decryption]:
        yield from self._read
        for keys in self._unread:
            self._read.append(keys)
            yield keys


def _configurations(sources: Sources, source: str) -> Iterator[Decryption]:
    root = host_root(sources.access.environment)
    if (own := read_host_keys(HostFiles(root), discover(root))) is not None and own.text:
        with suppress(errors.EncryptionConfigInvalid):
            yield read_configuration(own.text, own.path, connect=plugin_at)
    for text in _saved(sources, source):
        # Do not contact KMS plugins, because a backup could specify an arbitrary socket.
        with suppress(errors.EncryptionConfigInvalid):
            yield read_configuration(text, source)


def _saved(sources: Sources, source: str) -> list[str]:
    """Return the EncryptionConfigurations stored in the backups that the available identities can decrypt, newest first."""
    if (found := find_repository(source, sources.access)) is None:
        return []
    location, _, access = found
    texts: list[str] = []
    with opened_repository(location, access, SilentReporter(), read_only=True) as repository:
        points = read_catalogue(repository).of_cluster(sources.cluster)
        sets = {run.name: point for point in points for run in point.of_kind(ObjectClass.COMPANIONS)}
        for point in reversed(sets.values()):
            with suppress(errors.BackstayError):  # Another backup may contain the same keys.
                reader = PointReader(repository, point)
                if (listing := companions_of(reader)) is not None:
                    texts += encryption_configurations(contents_of(reader, listing, access.identities()))
    return list(dict.fromkeys(texts))
