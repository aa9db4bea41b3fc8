"""Which companions a control plane lives on, and whether their content can still serve it. Pure."""

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath

from backstay.backups.companions.paths import ENCRYPTION, MANIFEST, PKI, TOKEN, UsableFile
from backstay.host.discovery.pod_manifest import read_pod
from backstay.repository.points.companions import CompanionFile

_PEM_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----[^\0]+?-----END \1-----")
_KIND_POD = re.compile(rb"kind\W+Pod\b")
_REVISION = re.compile(r"-pod-\d+/")
"""OpenShift moves the files of a static pod to a new directory with each change."""


def usable_files(files: Iterable[CompanionFile]) -> dict[str, UsableFile]:
    """The usable ones of `files`, by their paths. The manifests of add-ons do not count: etcd has their objects."""
    found = {}
    for file in files:
        listed = file.listed
        if is_usable(listed.path, listed.kind, file.content):
            identity = _pod_name(file.content) if listed.kind == MANIFEST else listed.sha256
            found[listed.path] = UsableFile(listed.kind, identity)
    return found


def missing_files(earlier: Mapping[str, UsableFile], present: Mapping[str, UsableFile]) -> list[str]:
    """The paths of the `earlier` files that have neither a successor in their place, nor another name."""
    places = {_REVISION.sub("", path) for path in present}
    kept = set(present.values())
    return [path for path, file in earlier.items() if _REVISION.sub("", path) not in places and file not in kept]


def with_lost_files(files: Sequence[CompanionFile], earlier: Sequence[CompanionFile]) -> Sequence[CompanionFile]:
    """`files`, and those that they have lost of the `earlier` ones. A manifest takes along the files that only it has named."""
    lost = missing_files(usable_files(earlier), usable_files(files))
    has_lost_pod = any(file.listed.kind == MANIFEST and file.listed.path in lost for file in earlier)
    merged = {file.listed.path: file for file in earlier if has_lost_pod and file.listed.kind != MANIFEST}
    merged |= {file.listed.path: file for file in files}
    merged |= {file.listed.path: file for file in earlier if file.listed.path in lost}
    return tuple(merged.values())


def is_usable(path: str, kind: str, content: bytes) -> bool:
    """Whether this is a whole `UsableFile`. The kubelet ignores a manifest whose name begins with a dot."""
    name = PurePosixPath(path).name
    if kind == MANIFEST:
        return not name.startswith(".") and bool(_pod_name(content))
    if kind == PKI:
        return name.endswith((".key", ".crt", ".pem", ".pub")) and _PEM_BLOCK.search(content) is not None
    return kind == TOKEN and not _is_blank(content)


def is_truncated(kind: str, content: bytes) -> bool:
    """Whether a key or a certificate is empty or cut short, as a full disk or a power cut leaves it."""
    if kind == PKI and b"-----BEGIN" in content:
        return _PEM_BLOCK.search(content) is None
    return kind in (PKI, ENCRYPTION) and _is_blank(content)


def _is_blank(content: bytes) -> bool:
    return not content.strip(b"\0 \t\r\n")


def _pod_name(content: bytes) -> str:
    """Empty unless `content` is a pod with a container."""
    if not _KIND_POD.search(content):  # the manifests of add-ons are large, and every run comes here
        return ""
    try:
        pod = read_pod(content.decode())
    except ValueError:
        return ""
    return (pod.name or pod.containers[0].name) if pod.containers else ""
