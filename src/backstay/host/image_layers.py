"""Finds a binary in the layers of a container image without mounting or unpacking the image.

Upper layers hide lower ones. Symlinks are resolved within the image and never lead to host files. A binary in an
unpacked layer normally runs in place, and one in a tar layer is copied into memory, so no disk space is needed.
"""

import contextlib
import functools
import os
import posixpath
import stat
import tarfile
import zlib
from collections.abc import Iterator, Sequence
from compression import zstd
from pathlib import Path
from typing import NamedTuple

from backstay.host.executables import in_memory
from backstay.runtime import file_status

_MOST_LINKS = 16
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
_WHITEOUT = ".wh."
"""The whiteout prefix, which marks a lower layer's file as deleted in a tar layer. Unpacked layers use a character
device instead.
"""


class _Entry(NamedTuple):
    """A file in an image layer. `kind` is a `stat.S_IF*` constant. For a symlink, `target` is the link's target. For
    other files, it is the name under which the layer stores the file's content.
    """

    layer: Path
    kind: int
    target: str


def program_in(layers: Sequence[Path], path: str) -> Path | None:
    """Return an executable path for the file at `path` in the image, or None if the file does not exist or the image
    cannot be read.
    """
    try:
        entry = _resolve(layers, path)
        if entry is None or entry.kind != stat.S_IFREG:
            return None
        if not file_status.is_dir(entry.layer):
            return _unpack(entry)
        file = entry.layer / entry.target
        return file if os.access(file, os.X_OK) else _copy_to_memory(file)
    except OSError, EOFError, tarfile.TarError, zlib.error, zstd.ZstdError:
        return None


def _resolve(layers: Sequence[Path], path: str) -> _Entry | None:
    """Resolve `path` within the image one component at a time, as the kernel does."""
    ahead, directory, links, entry = path.split("/"), "", 0, None
    while ahead:
        name = posixpath.normpath(f"/{directory}/{ahead.pop(0)}".replace("//", "/")).lstrip("/")
        if not name:
            directory = ""
            continue
        entry = next(filter(None, (_entry(layer, name) for layer in reversed(layers))), None)
        if entry is None:
            return None
        if entry.kind == stat.S_IFLNK and links < _MOST_LINKS:
            ahead, links = [*entry.target.split("/"), *ahead], links + 1
            directory = "" if entry.target.startswith("/") else directory
        elif entry.kind == stat.S_IFDIR or not ahead:
            directory = name
        else:
            return None
    return entry


def _entry(layer: Path, name: str) -> _Entry | None:
    if not file_status.is_dir(layer):
        return _index(layer).get(name)
    path = layer / name
    if path.parent.resolve() != layer.resolve() / posixpath.dirname(name) or not os.path.lexists(path):
        # This layer does not contain the file. Do not follow a symlink in the parent path, because an upper layer has
        # replaced that symlink with a directory.
        return None
    kind = stat.S_IFMT(path.lstat().st_mode)
    return _Entry(layer, kind, os.readlink(path) if kind == stat.S_IFLNK else name)


@functools.lru_cache(maxsize=64)
def _index(layer: Path) -> dict[str, _Entry]:
    """Return the entries of a tar layer. The result can be cached because layer files are content-addressed."""
    entries: dict[str, _Entry] = {}
    with _opened(layer) as archive:
        for member in archive:
            name = _normal(member.name)
            directory, base = posixpath.split(name)
            if base.startswith(_WHITEOUT):
                entries[posixpath.join(directory, base.removeprefix(_WHITEOUT))] = _Entry(layer, stat.S_IFCHR, "")
            elif member.issym():
                entries[name] = _Entry(layer, stat.S_IFLNK, member.linkname)
            elif member.isfile() or member.islnk():
                entries[name] = _Entry(layer, stat.S_IFREG, _normal(member.linkname) if member.islnk() else name)
            elif member.isdir():
                directory = name
            while directory:  # Add the parent directories, which a tar file does not have to list.
                entries.setdefault(directory, _Entry(layer, stat.S_IFDIR, directory))
                directory = posixpath.dirname(directory)
    return entries


@functools.cache
def _copy_to_memory(file: Path) -> Path | None:
    """Copy a binary into memory so that it can be run even if its layer is on a `noexec` file system."""
    with file.open("rb") as content:
        return in_memory(content, file.name)


@functools.cache
def _unpack(entry: _Entry) -> Path | None:
    with _opened(entry.layer) as archive:
        member = next((member for member in archive if member.isfile() and _normal(member.name) == entry.target), None)
        content = archive.extractfile(member) if member is not None else None
        return in_memory(content, posixpath.basename(entry.target)) if content is not None else None


@contextlib.contextmanager
def _opened(layer: Path) -> Iterator[tarfile.TarFile]:
    with layer.open("rb") as file:
        stream = zstd.ZstdFile(file) if file.peek(len(_ZSTD_MAGIC)).startswith(_ZSTD_MAGIC) else file
        with tarfile.open(fileobj=stream, mode="r|*") as archive:
            yield archive


def _normal(name: str) -> str:
    return posixpath.normpath(f"/{name}").lstrip("/")
