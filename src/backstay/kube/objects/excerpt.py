"""Read and write excerpts: snapshots that contain only some of a cluster's objects, stored as JSON.

An object that is missing from an excerpt may still have existed in the cluster.
"""

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path

from backstay.formats import bbolt, mvcc, schema
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.kube.objects.cluster import Objects, Settings
from backstay.kube.values import JsonObject
from backstay.snapshot.opened import OpenedStore
from backstay.sources.stored import StoredSource

_MARK = b"backstay-excerpt"
_REVISION = 2


def encode_excerpt(objects: Mapping[bytes, JsonObject]) -> bytes:
    """Encode `objects`, a mapping of etcd keys to objects, as a snapshot file."""
    database = _database(objects)
    return database + hashlib.sha256(database).digest()


def open_excerpt(objects: Mapping[bytes, JsonObject], like: Objects) -> Objects:
    """Open the given Kubernetes objects as an in-memory source. The Kubernetes release and key prefixes are copied from
    the source `like`.
    """
    store = OpenedStore(Path("excerpt"), bbolt.open_database(_database(objects)), ())
    return Objects(StoredSource(store), Settings(release=like.release, prefixes=like.layout.prefixes))


def is_excerpt(objects: Objects) -> bool:
    """Check whether the source of `objects` is an excerpt (a partial snapshot)."""
    return objects.source.get(_MARK) is not None


def _database(objects: Mapping[bytes, JsonObject]) -> bytes:
    values = {_MARK: b"1"} | {key: json.dumps(obj).encode() for key, obj in objects.items()}
    records = [
        mvcc.encode_record(Record(RevisionKey(_REVISION, sub), KeyValue(key, _REVISION, _REVISION, 1, value)))
        for sub, (key, value) in enumerate(values.items())
    ]
    pages: list[bytes] = []
    built = bbolt.build(((name, records if name == schema.KEY else ()) for name in schema.BUCKETS), pages.extend)
    return built.meta_pages + b"".join(pages)
