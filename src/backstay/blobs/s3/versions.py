"""Read old object versions from a versioned bucket (ListObjectVersions), in which a DELETE only hides an object."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore, Chunks, is_name, not_found, sorted_by_name
from backstay.blobs.object_store import ObjectBlobStore
from backstay.blobs.s3.bucket_requests import KEYS_A_PAGE, BucketRequests, with_zone
from backstay.blobs.s3.lifecycle import has_never_had_versions
from backstay.blobs.wrappers.read_only import ReadOnlyStore


class _Version(NamedTuple):
    blob: Blob
    id: str


class _VersionStore(ReadOnlyStore):
    """A read-only view that contains one old version of each object."""

    def __init__(self, bucket: ObjectBlobStore, versions: Mapping[str, _Version]) -> None:
        super().__init__(bucket)
        self._bucket, self._versions = bucket, versions

    @property
    def location(self) -> str:
        return f"an older version in {self._bucket.location}"

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        yield from self._bucket.get_version(name, self._version(name).id, offset=offset, length=length)

    def stat(self, name: str) -> Blob:
        return self._version(name).blob

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return sorted_by_name(version.blob for name, version in self._versions.items() if name.startswith(prefix))

    def _version(self, name: str) -> _Version:
        if name not in self._versions:
            raise not_found(self, name)
        return self._versions[name]


def read_versions(bucket: ObjectBlobStore, requests: BucketRequests, prefix: str) -> Sequence[BlobStore] | None:
    """Return views of the old object versions under `prefix`, as described in `VersionedStore.older_versions`. Raise a
    storage error on failure.
    """
    if has_never_had_versions(requests):
        return ()
    generations: list[dict[str, _Version]] = []
    counts: dict[str, int] = {}
    try:
        for version in _older_versions(requests, prefix):  # Each key's versions are listed newest first.
            name = version.blob.name
            age = counts[name] = counts.get(name, -1) + 1
            if age == len(generations):
                generations.append({})
            generations[age][name] = version
    except errors.StorageDenied:
        return None
    return [_VersionStore(bucket, versions) for versions in generations]


def _older_versions(requests: BucketRequests, prefix: str) -> Iterator[_Version]:
    start: dict[str, str] = {}
    while True:
        page = requests.call("list_object_versions", Prefix=prefix, MaxKeys=KEYS_A_PAGE, **start)
        if page.status in (405, 501) or page.code == "NotImplemented":
            return  # The server does not support versioning.
        for found in requests.entries(page, "Versions", "cannot list the object versions in the bucket"):
            name = found["Key"].removeprefix(prefix)
            if not found.get("IsLatest") and is_name(name):
                yield _Version(Blob(name, found["Size"], with_zone(found["LastModified"])), found.get("VersionId", ""))
        start = {
            name: marker for name in ("KeyMarker", "VersionIdMarker") if (marker := page.fields.get(f"Next{name}"))
        }
        if not page.fields.get("IsTruncated") or "KeyMarker" not in start:
            return
