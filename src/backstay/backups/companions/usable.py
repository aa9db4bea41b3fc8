"""Identify the files that a control plane depends on and check whether their contents are usable. This module performs no I/O."""

import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath

from backstay.backups.companions.paths import ENCRYPTION, MANIFEST, PKI, TOKEN, UsableFile
from backstay.host.discovery.pod_manifest import read_pod
from backstay.repository.points.companions import CompanionFile

_PEM_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----[^\0]+?-----END \1-----")
_KIND_POD = re.compile(rb"kind\W+Pod\b")
_REVISION = re.compile(r"-pod-\d+/")
"""Matches the revision suffix of an OpenShift static pod directory. OpenShift moves the pod's files to a new directory
on every change.
"""


def usable_files(files: Iterable[CompanionFile]) -> dict[str, UsableFile]:
    """Return the usable files, keyed by path. Add-on manifests are excluded because their objects are stored in etcd."""
    found = {}
    for file in files:
        listed = file.listed
        if is_usable(listed.path, listed.kind, file.content):
            identity = _pod_name(file.content) if listed.kind == MANIFEST else listed.sha256
            found[listed.path] = UsableFile(listed.kind, identity)
    return found


def missing_files(earlier: Mapping[str, UsableFile], present: Mapping[str, UsableFile]) -> list[str]:
    """Return the paths of the files that are in `earlier` but missing from `present`. Files that were replaced or
    renamed do not count as missing.
    """
    places = {_REVISION.sub("", path) for path in present}
    kept = set(present.values())
    return [path for path, file in earlier.items() if _REVISION.sub("", path) not in places and file not in kept]


def with_lost_files(files: Sequence[CompanionFile], earlier: Sequence[CompanionFile]) -> Sequence[CompanionFile]:
    """Return the control-plane files in `files`, plus any files from `earlier` that have since gone missing.

    When a static pod manifest is lost, the files that only it referred to are no longer backed up either. In that case,
    the earlier files other than manifests are all added too, unless `files` already contains them.
    """
    lost = missing_files(usable_files(earlier), usable_files(files))
    has_lost_pod = any(file.listed.kind == MANIFEST and file.listed.path in lost for file in earlier)
    merged = {file.listed.path: file for file in earlier if has_lost_pod and file.listed.kind != MANIFEST}
    merged |= {file.listed.path: file for file in files}
    merged |= {file.listed.path: file for file in earlier if file.listed.path in lost}
    return tuple(merged.values())


def is_usable(path: str, kind: str, content: bytes) -> bool:
    """Check whether a file is a complete static pod manifest, key, certificate or token. Manifests whose names start
    with a dot are excluded because the kubelet ignores them.
    """
    name = PurePosixPath(path).name
    if kind == MANIFEST:
        return not name.startswith(".") and bool(_pod_name(content))
    if kind == PKI:
        return name.endswith((".key", ".crt", ".pem", ".pub")) and _PEM_BLOCK.search(content) is not None
    return kind == TOKEN and not _is_blank(content)


def is_truncated(kind: str, content: bytes) -> bool:
    """Check whether a key or certificate file is empty or truncated, as can happen after a full disk or a power failure."""
    if kind == PKI and b"-----BEGIN" in content:
        return _PEM_BLOCK.search(content) is None
    return kind in (PKI, ENCRYPTION) and _is_blank(content)


def _is_blank(content: bytes) -> bool:
    return not content.strip(b"\0 \t\r\n")


def _pod_name(content: bytes) -> str:
    """Return the name of the pod defined in `content`, or an empty string if it is not a pod manifest with at least one
    container.
    """
    # Check cheaply before parsing, because add-on manifests are large and this runs on every scheduled run.
    if not _KIND_POD.search(content):
        return ""
    try:
        pod = read_pod(content.decode())
    except ValueError:
        return ""
    return (pod.name or pod.containers[0].name) if pod.containers else ""
