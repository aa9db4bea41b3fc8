"""Helpers for modifying and re-signing manifests and trust documents."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from backstay.crypto.signatures import SigningKey, parse_object, sign_document
from backstay.repository import object_names
from backstay.repository.trust.documents import Trust, encode_trust
from tests.support.backups.sample_repository import SampleRepository
from tests.support.services.memory_store import MemoryStore


def resigned(
    repo: SampleRepository, name: str, key: SigningKey, change: Callable[[dict[str, Any]], None]
) -> MemoryStore:
    """Return a copy of the repository in which the document `name` has been modified and re-signed."""
    store = MemoryStore()
    for blob in repo.store.list():
        data = b"".join(repo.store.get(blob.name))
        if blob.name == name:
            fields = parse_object(data.split(b"\n")[0], name)
            change(fields)
            data = sign_document(fields, key)
        store.put(blob.name, data)
    return store


def with_trust(repo: SampleRepository, change: Callable[[Trust], Trust]) -> None:
    """Store a new trust document, created by applying `change` to the current one."""
    before = repo.repository().trust
    after = change(replace(before, number=before.number + 1))
    repo.store.put(
        object_names.trust(after.number), encode_trust(after, repo.repository().id, before.sha256, repo.root)
    )
