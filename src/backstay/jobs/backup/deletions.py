"""Tracks which namespaces and CRDs have been deleted from a configured cluster, including recent deletions that are
visible in the running etcd. No decryption key is required.
"""

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.deletions.scanner import DeletionWatch, is_remembered
from backstay.config.model import Cluster, Form
from backstay.durable import LocalDisk
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.retention.policy import EXTRA_KEPT
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import outcome
lazy from backstay.backups.deletions.log import Deletion, as_time
lazy from backstay.backups.deletions.summary import DeletionSummary, ListedDeletion, list_deletions
lazy from backstay.etcd.client import Client
lazy from backstay.resolve.clusters import reach
lazy from backstay.resolve.connection_options import ConnectionSettings, password_required, resolve
lazy from backstay.resolve.login import configured_connection
lazy from backstay.resolve.saved_states import still_saved
lazy from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)

_DIAL_SECONDS = 2.0
_ANSWER_SECONDS = 5.0

Connect = Callable[[], ConnectionOptions]


def scan_for_deletions(watch: DeletionWatch, cluster: Cluster, state: Path, connect: Connect) -> str:
    """Check etcd for new deletions and update `watch`. Return the error message, or "" on success.

    Errors are not raised, because they must not cause a backup or `status` to fail.
    """

    def scan() -> None:
        memory = RunJournal(state, cluster.name, LocalDisk(), cluster.places).load()
        with Client(
            replace(connect(), dial_timeout_seconds=_DIAL_SECONDS, command_timeout_seconds=_ANSWER_SECONDS)
        ) as client:
            watch.scan(client, SystemClock().now(), memory.newest_backup, cluster.max_key_loss)

    if (problem := outcome(scan)) is None:
        return ""
    _log.info("etcd was not checked for deletions: %s", describe_failure(problem))
    return problem.what


def note_deletions(cluster: Cluster, state: Path, connect: Connect) -> None:
    """Check for deleted objects before a manual backup.

    The check relies on this host's record of the etcd keys in its last backup. It must run first, because the new
    backup replaces that record.
    """
    if not cluster.notice_deletions:
        return
    try:
        with RunJournal(state, cluster.name, LocalDisk()).lock():
            watch = DeletionWatch(state, cluster.name)
            scan_for_deletions(watch, cluster, state, connect)
            watch.store()
    except errors.BackstayError as problem:
        _log.info("deletions are deferred to the next run: %s", describe_failure(problem))


def reach_configured(
    cluster: Cluster, access: Access, connection: ConnectionSettings | None = None
) -> ConnectionOptions:
    """Return the connection options that scheduled runs use for `cluster`, unless `connection` specifies an etcd. Does
    not prompt for a password.
    """
    given = connection or replace(resolve({}, {}), password=access.environment.get("BACKSTAY_PASSWORD"))
    return reach(password_required(configured_connection(cluster, given, access.environment)), root=access.root).options


def deletion_summary(
    cluster: Cluster, access: Access, connection: ConnectionSettings | None = None
) -> DeletionSummary | None:
    """Summarise the cluster's deleted objects, combining the deletions that this host has recorded with a new scan of
    etcd. The scan is not saved.

    Return None if this host does not track the cluster's deletions.
    """
    watch = DeletionWatch(access.state_directory, cluster.name)
    if not cluster.notice_deletions or watch.inventory is None:
        return None

    connect = partial(reach_configured, cluster, access, connection)
    not_compared = scan_for_deletions(watch, cluster, access.state_directory, connect)
    now = SystemClock().now()
    since = max(as_time(watch.inventory.since), now - EXTRA_KEPT)
    deletions = still_saved(watch.log.deletions, cluster, access)
    return DeletionSummary(listed=listed_in(deletions, cluster, access, now), since=since, not_compared=not_compared)


def listed_in(
    deletions: Sequence[Deletion], cluster: Cluster, access: Access, now: datetime, *, with_undone: bool = False
) -> tuple[ListedDeletion, ...]:
    """Return the deletions that should be reported to the user."""
    repositories = (entry.name for entry in cluster.repositories if entry.form is Form.REPOSITORY)
    has_others = access.configuration is not None and len(access.configuration.clusters) > 1
    return list_deletions(
        [deletion for deletion in deletions if is_remembered(deletion, now)],
        source=next(repositories, cluster.repositories[0].location),
        cluster=cluster.name if has_others else "",
        with_undone=with_undone,
    )
