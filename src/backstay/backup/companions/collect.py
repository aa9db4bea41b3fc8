"""Reads the companions of a backup from the host: the files of a layout, or those at specified paths.

Symbolic links are stored as links and not followed. The static manifests of kubeadm name more files, such as the
EncryptionConfiguration, in the flags of the API server; these are included.
"""

from __future__ import annotations

import grp
import hashlib
import os
import pwd
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.backup.companions.paths import CONFIGURATION, ENCRYPTION, LAYOUTS, OTHER
from backstay.errors.findings import Finding, Severity, declare
from backstay.formats.go_yaml import load_yaml
from backstay.repository.points.companions import LARGEST_FILE, Companion, CompanionFile, CompanionSet

COMPANION_LEFT_OUT = declare(
    "companion-left-out",
    Severity.WARNING,
    "A file that a restore of the control plane may need was not stored with the backup.",
    "allow the user who runs the backup to read the file; if the file is too large, save a copy yourself",
)
LAYOUT_INCOMPLETE = declare(
    "companions-incomplete",
    Severity.WARNING,
    "This host lacks files that a restore of the control plane needs, such as certificates, manifests or tokens.",
    "run the backup on a control-plane node (in a container, mount the directories of the host); or name another "
    "distribution with --with-companions: kubeadm, k3s or rke2",
)

MOST_FILES = 2000
MOST_BYTES = 64 << 20
_FLAGS = {"encryption-provider-config": ENCRYPTION}
_FLAG_SUFFIXES = ("-config-file", "-config", "-policy-file", "-kubeconfig")
_MANIFESTS = "/etc/kubernetes/manifests"


def collect(root: Path, wanted: Sequence[str], recipients: Sequence[str]) -> tuple[CompanionSet, tuple[Finding, ...]]:
    """Read the companions.

    `wanted` has names of layouts, and absolute paths of files or directories on the host below `root`. Raises
    `COMPANION_UNREADABLE` for a path that does not exist, a layout without any file on this host, and too many files.
    """
    collector = _Collector(root)
    for word in wanted:
        if word in LAYOUTS:
            collector.add_layout(word)
        elif word.startswith("/"):
            collector.add_path(word)
        else:
            raise errors.COMPANION_UNREADABLE.error(
                f"`{word}` is neither a supported distribution nor an absolute path",
                next_step=f"specify {', '.join(LAYOUTS)}, or the absolute path of a file or directory",
            )
    files = tuple(collector.files[path] for path in sorted(collector.files, key=str.encode))
    return CompanionSet(tuple(wanted), tuple(recipients), files), tuple(collector.findings)


class _Collector:
    def __init__(self, root: Path) -> None:
        self._root = root
        self._bytes = 0
        self.files: dict[str, CompanionFile] = {}
        self.findings: list[Finding] = []

    def add_layout(self, name: str) -> None:
        layout, before = LAYOUTS[name], set(self.files)
        for pattern, kind in layout.places:
            for path in self._matches(pattern):
                self._add(path, kind)
        if name == "kubeadm":
            for path, kind in self._flagged():
                self._add(path, kind)
        found = {self.files[path].listed.kind for path in self.files.keys() - before}
        if not found:
            raise errors.COMPANION_UNREADABLE.error(
                f"this host has no files of a control plane that was installed with {name}",
                where=str(self._root),
                why=f"for example, no file matches {layout.places[0][0]}",
            )
        for kind in layout.needed:
            if kind not in found:
                self.findings.append(LAYOUT_INCOMPLETE.at(name, f"no {kind}"))

    def add_path(self, word: str) -> None:
        host = self._host(word)
        if not os.path.lexists(host):
            raise errors.COMPANION_UNREADABLE.error(
                f"cannot store `{word}` with the backup: this path does not exist", where=str(host)
            )
        if host.is_dir() and not host.is_symlink():
            for path in self._below(word):
                self._add(path, OTHER)
        else:
            self._add(word, OTHER, must=True)

    def _matches(self, pattern: str) -> Iterator[str]:
        """The paths on the host that match `pattern`, in order. A pattern `DIRECTORY/**` matches everything below the directory."""
        if pattern.endswith("/**"):
            yield from self._below(pattern.removesuffix("/**"))
            return
        directory, name = pattern.rsplit("/", 1)
        for found in sorted(self._host(directory).glob(name)):
            yield f"{directory}/{found.name}"

    def _below(self, directory: str) -> Iterator[str]:
        for parent, names, files in os.walk(self._host(directory)):
            names.sort()
            inside = (
                "" if Path(parent) == self._host(directory) else f"/{Path(parent).relative_to(self._host(directory))}"
            )
            links = [name for name in names if (Path(parent) / name).is_symlink()]
            for name in sorted((*files, *links)):
                yield f"{directory}{inside}/{name}"

    def _flagged(self) -> Iterator[tuple[str, str]]:
        """The files that flags in static manifests name, each with its kind."""
        for path in self._matches(f"{_MANIFESTS}/*"):
            try:
                document = load_yaml(self._host(path).read_bytes())
            except (OSError, ValueError):
                continue
            words = list(_command_words(document))
            for word, following in zip(words, (*words[1:], ""), strict=True):
                flag, equals, value = word.removeprefix("--").partition("=")
                value = value if equals else following  # `--flag=value` or `--flag value`
                if (
                    word.startswith("--")
                    and value.startswith("/")
                    and (flag in _FLAGS or flag.endswith(_FLAG_SUFFIXES))
                ):
                    kind = _FLAGS.get(flag, CONFIGURATION)
                    if self._host(value).is_file():
                        # If this file is in /etc/kubernetes/pki, it was already added as a certificate. Remove it, so that
                        # the caller adds it with its real kind, by which a restore finds it.
                        self.files.pop(value, None)
                        yield value, kind
                    elif kind == ENCRYPTION:
                        self.findings.append(
                            COMPANION_LEFT_OUT.at(
                                value,
                                "a flag of the API server names this file, but the file does not exist",
                                remedy="run the backup on the host of this API server; in a container, mount the directory "
                                "of the file",
                            )
                        )

    def _add(self, path: str, kind: str, *, must: bool = False) -> None:
        if path in self.files:
            return
        try:
            file = self._read(path, kind)
        except OSError as problem:
            if must:
                raise errors.COMPANION_UNREADABLE.error(
                    f"`{path}` cannot be read", where=str(self._host(path)), why=problem.strerror or str(problem)
                ) from problem
            self.findings.append(COMPANION_LEFT_OUT.at(path, problem.strerror or str(problem)))
            return
        if file is None:
            return
        self._bytes += len(file.content)
        if len(self.files) >= MOST_FILES or self._bytes > MOST_BYTES:
            raise errors.COMPANION_UNREADABLE.error(
                "the files to store with the backup are too many or too large",
                why=f"at most {MOST_FILES} files with {MOST_BYTES >> 20} MiB together are allowed",
                next_step="name fewer or smaller files with --with-companions, or in `companions` in backstay.toml",
            )
        self.files[path] = file

    def _read(self, path: str, kind: str) -> CompanionFile | None:
        host = self._host(path)
        found = host.lstat()
        content, link = b"", ""
        if stat.S_ISLNK(found.st_mode):
            link = os.readlink(host)
        elif not stat.S_ISREG(found.st_mode):
            return None  # a socket or a pipe
        elif found.st_size > LARGEST_FILE:
            self.findings.append(
                COMPANION_LEFT_OUT.at(
                    path, f"the file has {found.st_size} bytes, and the limit is {LARGEST_FILE} bytes"
                )
            )
            return None
        else:
            with host.open("rb") as file:
                content = file.read(LARGEST_FILE)
        listed = Companion(
            path, kind, stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid,
            _user(found.st_uid), _group(found.st_gid), len(content), hashlib.sha256(content).hexdigest(), link,
        )  # fmt: skip
        return CompanionFile(listed, content)

    def _host(self, path: str) -> Path:
        return self._root / path.lstrip("/")


def _command_words(document: Any) -> Iterator[str]:
    """All words of the commands of a pod's containers."""
    spec = document.get("spec") if isinstance(document, dict) else None
    containers = spec.get("containers") if isinstance(spec, dict) else None
    for container in containers if isinstance(containers, list) else ():
        if isinstance(container, dict):
            for field in ("command", "args"):
                words = container.get(field)
                yield from (word for word in words if isinstance(word, str)) if isinstance(words, list) else ()


def _user(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return ""


def _group(number: int) -> str:
    try:
        return grp.getgrgid(number).gr_name
    except KeyError:
        return ""
