"""Runs on each host: gives its API server the keys that the recovered data needs.

Each host stores its new EncryptionConfiguration before any journal begins, so that --resume needs no backup and no identity.
"""

from __future__ import annotations

from pathlib import Path

from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.durable import make_directories, translated
from backstay.host.discovery import HostFiles
from backstay.recover import journal_lines
from backstay.recover.host.encryption_keys import KeyPlan, stage_keys
from backstay.recover.host.facts import files_of
from backstay.recover.host.new_host import FILES, HostFile, install_file, uninstall_file
from backstay.remote.lock import DIRECTORY
from backstay.remote.recovery.journal import current_journal
from backstay.remote.recovery.request import Request, this_host
from backstay.remote.session import Session


def read_keys(session: Session, request: Request) -> HostKeys | None:
    """The keys of this host's API server; None if it has no API server for this etcd, or if they are unknown."""
    here = this_host(session, request)
    if not here.has_api_server():
        return None
    return read_host_keys(files_of(session.host, here.recovery.stopped()), here.discover())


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


def _stored(directory: Path) -> list[HostFile]:
    staged = HostFiles(directory / FILES)
    return [HostFile(staged.host_path(path), replaces=True) for path in staged.root.rglob("*") if path.is_file()]
