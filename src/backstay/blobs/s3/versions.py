"""Reads the older versions in a bucket (ListObjectVersions). In a bucket with versions, a DELETE only hides an object."""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple
from urllib.parse import quote, unquote_plus
from xml.etree.ElementTree import Element, ParseError, fromstring

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore, Chunks, is_name, not_found, sorted_by_name
from backstay.blobs.object_store import ObjectBlobStore
from backstay.blobs.s3.lifecycle import has_never_had_versions
from backstay.blobs.s3.signed_requests import BucketRequests, code_of
from backstay.blobs.wrappers.read_only import ReadOnlyStore

_KEYS_A_PAGE = 500


class _Version(NamedTuple):
    blob: Blob
    id: str


class _VersionStore(ReadOnlyStore):
    """One older version of each object."""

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
    """See `VersionedStore`. `prefix` is that of the keys of `bucket`. Raises `STORAGE_*`."""
    if has_never_had_versions(requests):
        return ()
    generations: list[dict[str, _Version]] = []
    counts: dict[str, int] = {}
    try:
        for version in _older_versions(requests, prefix):  # the newest of each key comes first
            name = version.blob.name
            age = counts[name] = counts.get(name, -1) + 1
            if age == len(generations):
                generations.append({})
            generations[age][name] = version
    except errors.StorageDenied:
        return None
    return [_VersionStore(bucket, versions) for versions in generations]


def _older_versions(requests: BucketRequests, prefix: str) -> Iterator[_Version]:
    asked = {"encoding-type": "url", "max-keys": str(_KEYS_A_PAGE), "prefix": prefix, "versions": ""}
    while True:
        answer = requests.ask(
            "GET", "", "&".join(f"{name}={quote(asked[name], safe='-_.~')}" for name in sorted(asked))
        )
        if answer.status in (405, 501) or code_of(answer) == "NotImplemented":
            return  # the server has no versions
        if answer.status != 200:
            raise requests.refused(answer, "cannot list the versions in the bucket")
        try:
            page = fromstring(answer.body)
            for found in page.findall("{*}Version"):
                name = unquote_plus(_text(found, "Key")).removeprefix(prefix)
                if _text(found, "IsLatest") != "true" and is_name(name):
                    modified = datetime.fromisoformat(_text(found, "LastModified"))
                    yield _Version(Blob(name, int(_text(found, "Size")), modified), _text(found, "VersionId"))
        except (ParseError, ValueError) as problem:
            raise errors.StorageFailed(
                "cannot list the versions in the bucket",
                where=requests.location,
                why="the server's answer is not a list of versions in S3's format",
            ) from problem
        if _text(page, "IsTruncated") != "true" or not (key := unquote_plus(_text(page, "NextKeyMarker"))):
            return
        asked["key-marker"] = key
        asked.pop("version-id-marker", None)
        if marker := _text(page, "NextVersionIdMarker"):
            asked["version-id-marker"] = marker


def _text(element: Element, name: str) -> str:
    return element.findtext(f"{{*}}{name}") or ""
