"""Finds the data directories of this host: the member's own, and those that a person or a recovery has moved aside."""

import contextlib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from backstay.durable import is_temporary
from backstay.history.fingerprint import file_digest
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.host.silent_mounts import Mount, is_below
from backstay.recover.bootstrap.old_cluster import stored_in
from backstay.recover.log_end import last_write
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles, changed
from backstay.runtime import file_status
from backstay.verdict.source_options import SourceOptions

_UNFINISHED = ("recover-", ".quarantine")
_REJECTED = ".recovered-"
_KEPT = ".before-recover-"
"""Parts of the names that `data_dir_swap` gives to directories."""
_KUBEADM_TEMPORARY = "/etc/kubernetes/tmp"
_KUBEADM_BACKUP = "kubeadm-backup-etcd-"


def find_directories(
    own: MemberFiles, taken: Collection[Path], silent: Sequence[Mount], elsewhere: Sequence[Path] = ()
) -> Iterator[Candidate]:
    """The member's directory if it has any data, then the data directories beside it and inside it, and those `elsewhere`.

    Those that are `taken` by other etcds, and those on `silent` mounts, are left out.
    """
    if file_status.exists(own.database) or last_write(own) is not None:
        yield of_directory(own)
    nearby = (*_directories(own.directory.parent, silent), *_directories(own.directory, silent))
    for directory in dict.fromkeys((*nearby, *elsewhere)):
        if directory in (own.directory, own.member, *taken) or _is_unfinished(directory) or is_below(directory, silent):
            continue
        files = MemberFiles.of(directory, _log_of(directory, own))
        with contextlib.suppress(OSError):  # another user's directory
            # A directory that is locked belongs to another etcd of this host.
            if file_status.is_dir(files.database.parent) and not is_locked(files.database):
                yield of_directory(files, "its recovery was rolled back" if _REJECTED in directory.name else "")


def kubeadm_backups(host: Host, silent: Sequence[Mount]) -> list[Path]:
    """The copies of the data directory that `kubeadm upgrade` has left, the newest first."""
    made = (one for one in _directories(host.path(_KUBEADM_TEMPORARY), silent) if one.name.startswith(_KUBEADM_BACKUP))
    # kubeadm copies with `cp -r`, so the copy has the name of the data directory.
    return [copy for backup in sorted(made, reverse=True) for copy in _directories(backup, silent)]


def of_directory(files: MemberFiles, problem: str = "") -> Candidate:
    """The candidate for one data directory."""
    is_inside = files.log == files.directory / "member" / "wal"
    source = LocalSource(files.directory, log=None if is_inside else files.log)
    revision = stored_in(files.database).revision or None
    return Candidate(
        name=str(files.directory),
        kind=Kind.DIRECTORY,
        options=SourceOptions(str(files.directory)),
        time=last_write(files) or changed(files.database),
        fetch=lambda _: source,
        id=file_digest(files.directory.name, 0, revision),
        revision=revision,
        is_set_aside=_KEPT in files.directory.name,
        problem=problem,
        files=files,
    )


def _is_unfinished(directory: Path) -> bool:
    """Whether a restore has written `directory`, and no etcd has served it."""
    return is_temporary(directory) or (
        _KEPT not in directory.name and any(part in directory.name for part in _UNFINISHED)
    )


def _log_of(directory: Path, own: MemberFiles) -> Path | None:
    """The log that was moved aside together with `directory`, if the member keeps its log outside of `member`."""
    if own.log == own.member / "wal":
        return None
    if own.log.is_relative_to(own.directory):
        return directory / own.log.relative_to(own.directory)
    suffix = directory.name.removeprefix(own.directory.name).removeprefix(own.member.name)
    return own.log.with_name(own.log.name + suffix)


def _directories(parent: Path, silent: Sequence[Mount]) -> list[Path]:
    if is_below(parent, silent):
        return []
    try:
        entries = (entry for entry in parent.iterdir() if not is_below(entry, silent))
        return sorted(entry for entry in entries if file_status.is_dir(entry) and not file_status.is_symlink(entry))
    except OSError:
        return []
