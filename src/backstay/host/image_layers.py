"""Finds a program in the layers of an image, without mounting or unpacking the image.

A higher layer hides a lower one. Symbolic links are followed inside the image, and never lead to the files of the host.
A program in an unpacked layer runs where it is. A program in a packed layer is copied into memory, so it needs no room on a disk.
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
"""In a tar file, a name with this prefix deletes a file of a lower layer. In a directory, a character device does that."""


class _Entry(NamedTuple):
    """A name in a layer. `kind` is one of `stat.S_IF...`; `target` is the text of a link, or the name that has a file's content."""

    layer: Path
    kind: int
    target: str


def program_in(layers: Sequence[Path], path: str) -> Path | None:
    """A path at which the file `path` of the image can be run; None if the image has no such file, or cannot be read."""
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
    """The entry of `path`, found one name at a time, as the kernel does."""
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
        return None  # in this layer a parent is a link, which a higher layer has replaced by a directory
    kind = stat.S_IFMT(path.lstat().st_mode)
    return _Entry(layer, kind, os.readlink(path) if kind == stat.S_IFLNK else name)


@functools.lru_cache(maxsize=64)
def _index(layer: Path) -> dict[str, _Entry]:
    """The entries of a packed layer. Its file is named by its digest, so it never changes."""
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
            while directory:  # a tar file need not list the directories
                entries.setdefault(directory, _Entry(layer, stat.S_IFDIR, directory))
                directory = posixpath.dirname(directory)
    return entries


@functools.cache
def _copy_to_memory(file: Path) -> Path | None:
    """For a layer on a file system that is mounted `noexec`."""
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
