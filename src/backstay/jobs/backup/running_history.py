"""Checks whether the running etcd is consistent with this host's last backups. If it is not, a backup is due immediately."""

import logging
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import all_last_backups
from backstay.history.relation import may_continue

_ASK_SECONDS = 2.0
_log = logging.getLogger(__name__)


def has_other_history(state_directory: Path, cluster: str, connect: Callable[[], ConnectionOptions]) -> bool:
    """Check whether etcd's history has diverged from the last backup, judging by its revision and Raft index. Return
    False if etcd is unreachable.
    """
    newest = [backups[-1] for backups in all_last_backups(state_directory) if backups[-1].cluster == cluster]
    if not newest:
        return False
    try:
        options = replace(connect(), dial_timeout_seconds=_ASK_SECONDS, command_timeout_seconds=_ASK_SECONDS)
        with Client(options) as client:
            status = client.maintenance.status()
    except BackstayError as problem:
        _log.info("etcd was not compared with the last backup: %s", problem)
        return False
    if not status.leader:
        return False  # A partitioned member may lag behind the member that was backed up.
    running = Fingerprint(revision=status.header.revision, raft_index=status.raft_index)
    return not any(may_continue(running, backup.state) for backup in newest)
