"""Finds the data directories on this host: the local member's, and any that an operator or a recovery has moved aside."""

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
"""Substrings of the directory names that `data_dir_swap` creates."""
_KUBEADM_TEMPORARY = "/etc/kubernetes/tmp"
_KUBEADM_BACKUP = "kubeadm-backup-etcd-"


def find_directories(
    own: MemberFiles, taken: Collection[Path], silent: Sequence[Mount], elsewhere: Sequence[Path] = ()
) -> Iterator[Candidate]:
    """Yield the member's data directory if it has any data. Then yield any other data directories found beside it,
    inside it or in `elsewhere`.

    Directories are skipped if another etcd uses them (`taken`), they are on an unresponsive mount (`silent`) or an
    unfinished restore left them behind.
    """
    if file_status.exists(own.database) or last_write(own) is not None:
        yield of_directory(own)
    nearby = (*_directories(own.directory.parent, silent), *_directories(own.directory, silent))
    for directory in dict.fromkeys((*nearby, *elsewhere)):
        if directory in (own.directory, own.member, *taken) or _is_unfinished(directory) or is_below(directory, silent):
            continue
        files = MemberFiles.of(directory, _log_of(directory, own))
        with contextlib.suppress(OSError):  # The directory may belong to another user.
            # A locked database belongs to another etcd on this host.
            if file_status.is_dir(files.database.parent) and not is_locked(files.database):
                yield of_directory(files, "its recovery was rolled back" if _REJECTED in directory.name else "")


def kubeadm_backups(host: Host, silent: Sequence[Mount]) -> list[Path]:
    """Return the copies of the data directory left by `kubeadm upgrade`, newest first."""
    made = (one for one in _directories(host.path(_KUBEADM_TEMPORARY), silent) if one.name.startswith(_KUBEADM_BACKUP))
    # kubeadm uses `cp -r`, so the copy is a subdirectory with the same name as the data directory.
    return [copy for backup in sorted(made, reverse=True) for copy in _directories(backup, silent)]


def of_directory(files: MemberFiles, problem: str = "") -> Candidate:
    """Return the candidate for a data directory."""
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
    """Check whether `directory` was written by a restore but was never put into service."""
    return is_temporary(directory) or (
        _KEPT not in directory.name and any(part in directory.name for part in _UNFINISHED)
    )


def _log_of(directory: Path, own: MemberFiles) -> Path | None:
    """Return the WAL directory that was moved aside with `directory`, or None if the member keeps its WAL in the
    default location.
    """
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
