"""Provides each host's API server with the encryption keys that the recovered data requires. These functions run on the
remote hosts.

Each host stores its new EncryptionConfiguration before any journal is created, so that --resume does not have to read
it from a backup.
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
    """Return the encryption keys of this host's API server, or None if they are unknown or no API server here uses this etcd."""
    return this_host(session, request).api_server_keys()


def store_keys(session: Session, plan_id: str, keys: KeyPlan) -> None:
    """Stage the new EncryptionConfiguration in the directory that will contain this plan's journal."""
    directory = session.host.path(DIRECTORY) / plan_id
    with translated(directory):
        make_directories(session.disk, directory, journal_lines.MODE)
    stage_keys(keys, HostFiles(session.host.root), directory / FILES, session.disk)


def install_keys(session: Session) -> None:
    """Install the staged EncryptionConfiguration, if any. The API server must be stopped."""
    directory = current_journal(session).path.parent
    for file in _stored(directory):
        install_file(file, directory / FILES, session.host.path(file.path), directory, session.disk)


def uninstall_keys(session: Session) -> None:
    """Restore the previous EncryptionConfiguration."""
    directory = current_journal(session).path.parent
    for file in _stored(directory):
        uninstall_file(file, session.host.path(file.path), directory, session.disk)


def read_rollback_keys(session: Session, request: Request) -> HostKeys | None:
    """Return the encryption keys that this host's API server will have after a rollback."""
    here = this_host(session, request)
    if not here.has_api_server():
        return None
    pki = SavedPki(session.host, current_journal(session).path.parent, session.disk)
    before = read_host_keys(pki.files_before(files_of(session.host, here.recovery.stopped())), here.discover())
    return before and _rollback_file(session).read(before)


def plan_rollback_keys(session: Session, request: Request, hosts: Mapping[str, HostKeys]) -> dict[str, KeyPlan] | None:
    """Plan the encryption keys that each of `hosts` needs to read this host's old data. Returns None if there is no
    readable old data.
    """
    recoveries = current_journal(session).recoveries(session)
    return this_host(session, request).plan_old_keys(recoveries[0].plan, hosts) if recoveries else None


def store_rollback_keys(session: Session, keys: KeyPlan) -> None:
    """Write the EncryptionConfiguration that the old data will need after a rollback."""
    _rollback_file(session).write(keys, session.disk)


def _rollback_file(session: Session) -> RollbackKeyFile:
    """Return the EncryptionConfiguration file that will be in effect after a rollback.

    There may be two saved copies: one from the multi-host plan and one from this host's own recovery. The host's copy
    takes precedence because it is restored last.
    """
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
