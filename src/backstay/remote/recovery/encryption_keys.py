"""Runs on each host: gives its API server the keys that the recovered data needs.

Each host stores its new EncryptionConfiguration before any journal begins, so that --resume needs no backup and no identity.
"""

from collections.abc import Mapping
from pathlib import Path

from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.durable import make_directories, translated
from backstay.host.discovery import HostFiles
from backstay.recover import journal_lines
from backstay.recover.host.encryption_keys import KeyPlan, stage_keys
from backstay.recover.host.facts import files_of
from backstay.recover.host.new_host import FILES, HostFile, install_file, uninstall_file
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.rollback_keys import RollbackKeyFile
from backstay.remote.lock import DIRECTORY
from backstay.remote.recovery.journal import current_journal
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session
from backstay.runtime import file_status


def read_keys(session: Session, request: Request) -> HostKeys | None:
    """The keys of this host's API server; None if it has no API server for this etcd, or if they are unknown."""
    return this_host(session, request).api_server_keys()


def store_keys(session: Session, plan_id: str, keys: KeyPlan) -> None:
    """Keep the new configuration where the journal of this plan will be."""
    directory = session.host.path(DIRECTORY) / plan_id
    with translated(directory):
        make_directories(session.disk, directory, journal_lines.MODE)
    stage_keys(keys, HostFiles(session.host.root), directory / FILES, session.disk)


def install_keys(session: Session) -> None:
    """Install the stored configuration, if there is one. The API server is stopped."""
    directory = current_journal(session).path.parent
    for file in _stored(directory):
        install_file(file, directory / FILES, session.host.path(file.path), directory, session.disk)


def uninstall_keys(session: Session) -> None:
    """Put the old configuration back."""
    directory = current_journal(session).path.parent
    for file in _stored(directory):
        uninstall_file(file, session.host.path(file.path), directory, session.disk)


def read_rollback_keys(session: Session, request: Request) -> HostKeys | None:
    """Like `read_keys`, as they will be after a rollback."""
    here = this_host(session, request)
    if not here.has_api_server():
        return None
    pki = SavedPki(session.host, current_journal(session).path.parent, session.disk)
    before = read_host_keys(pki.files_before(files_of(session.host, here.recovery.stopped())), here.discover())
    return before and _rollback_file(session).read(before)


def plan_rollback_keys(session: Session, request: Request, hosts: Mapping[str, HostKeys]) -> dict[str, KeyPlan] | None:
    """What each of `hosts` needs to read the old data of this host; None if it has none that can be read."""
    recoveries = current_journal(session).recoveries(session)
    return this_host(session, request).plan_old_keys(recoveries[0].plan, hosts) if recoveries else None


def store_rollback_keys(session: Session, keys: KeyPlan) -> None:
    """Prepare the configuration for the old data."""
    _rollback_file(session).write(keys, session.disk)


def _rollback_file(session: Session) -> RollbackKeyFile:
    """The host's own recovery is undone last, so the file that it has kept is the one that stays."""
    journal = current_journal(session)
    own = [recovery.path.parent for recovery in journal.recoveries(session)]
    return RollbackKeyFile(HostFiles(session.host.root), [*own, journal.path.parent])


def _stored(directory: Path) -> list[HostFile]:
    staged = HostFiles(directory / FILES)
    return [
        HostFile(staged.host_path(path), replaces=True)
        for path in file_status.glob(staged.root, "**/*")
        if file_status.is_file(path)
    ]
