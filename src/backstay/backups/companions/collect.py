"""Read the control-plane files for a backup from the host, selected by distribution layout or by path.

Symbolic links are stored as links. If a setting or the user specifies a link, its target is also stored.
"""

import grp
import hashlib
import os
import posixpath
import pwd
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from backstay import errors
from backstay.backups.companions.paths import ENCRYPTION, LAYOUTS, OTHER
from backstay.backups.companions.places import Place, needed_kinds, places_of
from backstay.backups.companions.usable import is_truncated
from backstay.errors.findings import Finding
from backstay.findings.backup_contents import COMPANION_LEFT_OUT, COMPANION_NOT_MOUNTED, LAYOUT_INCOMPLETE
from backstay.host.discovery import EtcdHost, HostFiles, discover
from backstay.repository.points.companions import LARGEST_FILE, Companion, CompanionFile, CompanionSet
from backstay.runtime import file_status

MOST_FILES = 2000
MOST_BYTES = 64 << 20
_MOST_LINKS = 8


def collect(root: Path, wanted: Sequence[str], recipients: Sequence[str]) -> tuple[CompanionSet, tuple[Finding, ...]]:
    """Read the control-plane files specified by `wanted`.

    `wanted` contains layout names and absolute file or directory paths, which are resolved under `root`. Raises
    `CompanionUnreadable` if a path does not exist, none of a layout's files are on this host, or there are too many
    files.
    """
    finder = _Finder(root)
    for word in wanted:
        finder.add(word)
    return _read(finder, wanted, recipients, must=wanted)


def collect_available(
    root: Path, wanted: Sequence[str], recipients: Sequence[str]
) -> tuple[CompanionSet | None, tuple[Finding, ...]]:
    """Read the control-plane files for a backup. Unlike `collect`, this reports problems as findings and returns the
    files that could be read.

    The set of files is None if no file could be read, or if the files exceed the size or count limit.
    """
    finder = _Finder(root)
    finder.add_available(wanted)
    try:
        companions, findings = _read(finder, wanted, recipients)
    except errors.CompanionUnreadable as problem:
        return None, (*finder.findings, _left_out(problem))
    return companions if companions.files else None, findings


def survey(root: Path, wanted: Sequence[str], found: EtcdHost) -> tuple[dict[str, str], tuple[Finding, ...]]:
    """Return the kind of each control-plane file by path, and findings for missing files.

    Only configuration is read, and no special privileges are needed. If access to a location is denied, there are no
    findings.
    """
    finder = _Finder(root, found)
    finder.add_available(wanted)
    return finder.kinds, () if finder.is_forbidden else tuple(finder.findings)


def _left_out(problem: errors.BackstayError) -> Finding:
    return COMPANION_LEFT_OUT.at(problem.where or "companions", str(problem))


class _Finder:
    """A helper that locates control-plane files. `is_forbidden` is set if the current user is denied access to one of
    the locations.
    """

    def __init__(self, root: Path, found: EtcdHost | None = None) -> None:
        self.files = HostFiles(root)
        self.kinds: dict[str, str] = {}
        self.named: set[str] = set()
        """The required paths that a flag or setting refers to, including the targets of symbolic links."""
        self.is_forbidden = False
        self._found = found
        self._problems: list[Finding] = []
        self._too_large: list[Place] = []
        self._chosen: list[str] = []

    @property
    def findings(self) -> list[Finding]:
        """Findings for the files that were skipped. A directory that is too large to back up is not reported if the
        user has selected specific files from it.
        """
        left = (
            place
            for place in self._too_large
            if not any(Path(path).is_relative_to(place.pattern) for path in self._chosen)
        )
        return [*self._problems, *map(_of_too_large, left)]

    def add_available(self, wanted: Sequence[str]) -> None:
        for word in wanted:
            try:
                self.add(word)
            except errors.CompanionUnreadable as problem:
                self._problems.append(_left_out(problem))

    def add(self, word: str) -> None:
        if word in LAYOUTS:
            self._add_layout(word)
        elif word.startswith("/"):
            self._add_path(posixpath.normpath(word))
        else:
            raise errors.CompanionUnreadable(
                f"`{word}` is neither a supported distribution nor an absolute path",
                next_step=f"specify {', '.join(LAYOUTS)}, or the absolute path of a file or directory",
            )

    def _add_layout(self, name: str) -> None:
        self._found = self._found or discover(self.files.root)
        places, found, missing = places_of(name, self.files, self._found), dict[str, str](), dict[str, Place]()
        self._too_large += (place for place in places if place.is_too_large)
        for place in (place for place in places if not place.is_too_large):
            for path in self._matches(place.pattern):
                found.setdefault(path, place.kind)
                if place.named_by:
                    self.named.add(path)
            if place.named_by and not self.files.is_file(self._with_targets(place.pattern)[-1]):
                missing.setdefault(place.pattern, place)
        examples = {place.kind: place.pattern for place in reversed(places)}
        needed = needed_kinds(name, self.files)
        lacking = [kind for kind in needed if kind not in found.values()]
        if len(lacking) == len(needed):
            raise errors.CompanionUnreadable(
                f"no {name} control-plane files were found on this host",
                where=str(self.files.root),
                why=f"for example, {examples.get(lacking[0], 'the etcd configuration')} was not found",
            )
        # A restore looks up files by kind, but the paths that the user specifies start with the generic kind `other`.
        # Replace that with the detected kind.
        self.kinds |= {path: kind for path, kind in found.items() if self.kinds.get(path, OTHER) == OTHER}
        self._problems += [LAYOUT_INCOMPLETE.at(name, f"no {kind} ({examples.get(kind)})") for kind in lacking]
        for place in missing.values():
            if place.is_of_add_on and self._is_out_of_sight(place.pattern, name):
                self._problems.append(
                    COMPANION_NOT_MOUNTED.at(
                        place.pattern,
                        f"{place.named_by} uses this path, but the path is not mounted where backstay is running",
                    )
                )
            else:
                self._problems.append(_of_missing(place))

    def _is_out_of_sight(self, path: str, layout: str) -> bool:
        """Check whether backstay is running in a container that does not mount `path`. This can happen with
        host-specific files, because the container has the same mounts on every node.
        """
        mounts = LAYOUTS[layout].mounts
        has_mounts = os.path.ismount(self.files.path("/etc/kubernetes")) and not self.files.is_present(
            "/run/systemd/system"
        )
        is_container = has_mounts or "KUBERNETES_SERVICE_HOST" in os.environ
        return is_container and not any(Path(path).is_relative_to(mount) for mount in mounts)

    def _add_path(self, word: str) -> None:
        *links, target = self._with_targets(word)
        host = self.files.path(target)
        if not self._exists(target):
            raise errors.CompanionUnreadable(
                f"cannot include `{word}` in the backup because the path does not exist", where=str(host)
            )
        is_directory = file_status.is_dir(host) and not file_status.is_symlink(host)
        paths = self._below(target) if is_directory else [target]
        for path in (*links, *paths):
            self.kinds.setdefault(path, OTHER)
            self._chosen.append(path)

    def _matches(self, pattern: str) -> Iterator[str]:
        """Yield the paths on the host that match `pattern`, in order."""
        directory, name = posixpath.split(pattern)
        if name == "**":
            yield from self._below(directory)
        elif "*" in name:
            self._exists(f"{directory}/{name}")  # Called only to detect a permission error on the directory.
            yield from self.files.names(directory, name)
        else:
            yield from filter(self._exists, self._with_targets(posixpath.normpath(pattern)))

    def _with_targets(self, path: str) -> list[str]:
        """Return `path` followed by each target in its chain of symbolic links."""
        chain = [path]
        while len(chain) <= _MOST_LINKS and os.path.islink(link := self.files.path(chain[-1])):
            chain.append(posixpath.normpath(posixpath.join(posixpath.dirname(chain[-1]), os.readlink(link))))
        return chain

    def _below(self, directory: str) -> Iterator[str]:
        for parent, names, files in os.walk(self.files.path(directory), onerror=self._notice):
            names.sort()
            links = [name for name in names if file_status.is_symlink(Path(parent) / name)]
            for name in sorted((*files, *links)):
                yield self.files.host_path(Path(parent) / name)

    def _exists(self, path: str) -> bool:
        try:
            self.files.path(path).lstat()
        except OSError as problem:
            self._notice(problem)
            return False
        return True

    def _notice(self, problem: OSError) -> None:
        if isinstance(problem, PermissionError):
            self.is_forbidden = True
            self._problems.append(COMPANION_LEFT_OUT.at(str(problem.filename), problem.strerror or str(problem)))


def _of_missing(place: Place) -> Finding:
    loss = "; the encrypted Secrets in the backup cannot be read without it" if place.kind == ENCRYPTION else ""
    return COMPANION_LEFT_OUT.at(
        place.pattern,
        f"this file is referenced by {place.named_by} but does not exist{loss}",
        remedy="restore the file, or run the backup on a host where the file exists. If backstay runs in a pod, add "
        "the path to `companions` in backstay.toml so that the file is mounted. If a restore does not need the file, "
        "add the path to `given_up` to suppress this warning",
    )


def _of_truncated(file: CompanionFile) -> Finding:
    return COMPANION_LEFT_OUT.at(
        file.listed.path,
        "the file is empty or truncated, so the backup does not contain a usable copy",
        remedy="do not restart the control plane, because it may still have the file's content in memory. Restore "
        "the file from another host or an earlier backup. If a restore does not need the file, add the path to "
        "`given_up` in backstay.toml to suppress this warning",
    )


def _of_too_large(place: Place) -> Finding:
    return COMPANION_LEFT_OUT.at(
        place.pattern,
        f"this directory is mounted by {place.named_by} but is too large to be included automatically",
        remedy="in backstay.toml, add the files that are needed for a restore to `companions`, or add the directory "
        "to `given_up` to suppress this warning",
    )


def _read(
    finder: _Finder, wanted: Sequence[str], recipients: Sequence[str], must: Sequence[str] = ()
) -> tuple[CompanionSet, tuple[Finding, ...]]:
    """Read the control-plane files that `finder` located. Raises `CompanionUnreadable` if there are too many, or if one
    of the required files, listed in `must`, cannot be read.
    """
    reader = _Reader(finder.files)
    # Skip a symbolic link if files beneath it are stored, because a restore does not write through links.
    directories = {str(parent) for path in finder.kinds for parent in Path(path).parents}
    for path in sorted(finder.kinds.keys() - directories, key=os.fsencode):
        reader.add(path, finder.kinds[path], must=path in must)
    needed = (file for file in reader.files if file.listed.path in finder.named or file.listed.path.endswith(".key"))
    truncated = (file for file in needed if not file.listed.link and is_truncated(file.listed.kind, file.content))
    findings = tuple(dict.fromkeys((*finder.findings, *reader.findings, *map(_of_truncated, truncated))))
    return CompanionSet(tuple(wanted), tuple(recipients), tuple(reader.files)), findings


class _Reader:
    def __init__(self, host: HostFiles) -> None:
        self._host = host.path
        self._bytes = 0
        self.files: list[CompanionFile] = []
        self.findings: list[Finding] = []

    def add(self, path: str, kind: str, *, must: bool) -> None:
        try:
            file = self._read(path, kind)
        except OSError as problem:
            if must:
                raise errors.CompanionUnreadable(
                    f"`{path}` cannot be read", where=str(self._host(path)), why=problem.strerror or str(problem)
                ) from problem
            self.findings.append(COMPANION_LEFT_OUT.at(path, problem.strerror or str(problem)))
            return
        if file is None:
            return
        self._bytes += len(file.content)
        if len(self.files) >= MOST_FILES or self._bytes > MOST_BYTES:
            raise errors.CompanionUnreadable(
                "the control-plane files exceed the size or file count limit",
                why=f"the limits are {MOST_FILES} files and {MOST_BYTES >> 20} MiB in total",
                next_step="specify fewer or smaller files with --with-companions or in `companions` in backstay.toml",
            )
        self.files.append(file)

    def _read(self, path: str, kind: str) -> CompanionFile | None:
        host = self._host(path)
        found = host.lstat()
        content, link = b"", ""
        if stat.S_ISLNK(found.st_mode):
            link = os.readlink(host)
        elif not stat.S_ISREG(found.st_mode):
            return None  # Skip directories, sockets and pipes.
        elif found.st_size > LARGEST_FILE:
            self.findings.append(
                COMPANION_LEFT_OUT.at(
                    path, f"the file is {found.st_size} bytes, which exceeds the limit of {LARGEST_FILE} bytes"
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
