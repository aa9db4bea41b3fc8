"""Detect changes to etcd's users and roles through the auth revision, and decide whether this host should take a backup
to capture them.

The hosts of a cluster coordinate through claims in their repositories, so that only one of them takes the backup, at
most once per hour.
"""

import json
import logging
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.auth_changes import (
    BETWEEN_BACKUPS,
    NEVER_USED,
    AuthMemory,
    observed,
    read_auth_memory,
    store_auth_memory,
)
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.crypto.signatures import SigningKey
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.metrics_page import read_metric, read_page
from backstay.repository.notes.turns import Claim, TurnNotes
from backstay.runtime.clock import Clock
from backstay.runtime.workers import ThreadedWorkers, outcome

_log = logging.getLogger(__name__)
_ASK_SECONDS = 5.0
_WAIT_SECONDS = 20.0
_CLOCKS_DIFFER = timedelta(seconds=10)
_WITH_AUTH_STATUS = (3, 5)
"""The first etcd version that supports AuthStatus. The request goes through Raft and crashes any older member that has
to apply it, for example during a rolling upgrade from 3.4.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthWatch:
    """Detects changes to etcd's users and roles during one backup run. Its methods do not raise errors.

    `copies` lists the repositories in which the last backup did not fail.
    """

    cluster: str
    state: Path
    copies: Sequence[RepositoryCopy]
    connect: Callable[[], ConnectionOptions]
    clock: Clock

    def is_backup_due(self, newest: datetime | None, *, is_requested: bool) -> bool:
        """Check whether this host must take a backup because etcd's auth revision has changed. `newest` is the time of
        the latest backup known to this host.
        """
        state = outcome(lambda: auth_state(self.connect()))
        if not isinstance(state, str):
            _log.info("could not determine the etcd auth revision: %s", state)
            return False
        now, before = self.clock.now(), read_auth_memory(self.state, self.cluster)
        memory = observed(before and before.after_backup(newest), state, now)
        if memory.noticed is not None and (before is None or before.state != state):
            memory = replace(memory, noticed=self._first_sighting(state, before, now))
        is_due = False
        if memory.noticed is not None and not is_requested:
            memory, is_due = self._decide(memory.after_backup(self._newest_backup(now) or newest), newest, now)
        store_auth_memory(self.state, self.cluster, memory)
        return is_due

    def _decide(self, memory: AuthMemory, newest: datetime | None, now: datetime) -> tuple[AuthMemory, bool]:
        if memory.noticed is None:
            return memory, False
        if memory.claimed is not None and abs(now - memory.claimed) < BETWEEN_BACKUPS:
            # An earlier run on this host claimed this backup, but may have been killed before taking it. Take the
            # backup now unless one has been taken since the claim.
            return memory, newest is None or newest < memory.claimed
        # The hosts decide which of them takes the backup by writing a claim to each repository. Write to one repository
        # at a time, because otherwise two hosts could each be first in a different repository.
        for copy in self.copies:
            if self._in_each([copy], partial(_claim, lambda notes, key: notes.claim_auth_backup(now, key))):
                return memory, False
        return replace(memory, claimed=now), True

    def _first_sighting(self, state: str, before: AuthMemory | None, now: datetime) -> datetime:
        """Return the earliest time at which any host saw this version of etcd's users and roles, which `state`
        identifies.

        Each host records in the repositories when it sees a version. Old records are ignored, because etcd can reuse an
        auth revision after a restore.
        """
        claims = self._in_each(self.copies, partial(_claim, lambda notes, key: notes.claim_auth_state(state, now, key)))
        times = (claim.time for claim in claims if before is None or claim.time > before.checked - _CLOCKS_DIFFER)
        return min([now, *times])

    def _newest_backup(self, now: datetime) -> datetime | None:
        def newest(copy: RepositoryCopy) -> datetime | None:
            with copy.open() as opened:
                return opened.newest(now)

        return max((time for time in self._in_each(self.copies, newest) if time <= now), default=None)

    @staticmethod
    def _in_each[Result](
        copies: Sequence[RepositoryCopy], work: Callable[[RepositoryCopy], Result | None]
    ) -> list[Result]:
        """Run `work` for each repository in parallel and return the successful results. If no repository responds, the
        result is empty, and this host proceeds without coordinating with the other hosts.
        """
        results = ThreadedWorkers().work({copy.name: partial(work, copy) for copy in copies}, _WAIT_SECONDS)
        return [one for one in results.values() if one is not None and not isinstance(one, errors.BackstayError)]


def _claim(claim: Callable[[TurnNotes, SigningKey], Claim | None], copy: RepositoryCopy) -> Claim | None:
    with copy.opened() as repository:
        return claim(TurnNotes(repository, copy.cluster), copy.state_of(repository).signing_key())


def auth_state(options: ConnectionOptions) -> str | None:
    """Return a string that changes whenever etcd's users or roles change, or None if etcd does not report the auth revision."""
    options = replace(options, dial_timeout_seconds=_ASK_SECONDS, command_timeout_seconds=_ASK_SECONDS)
    values = (outcome(partial(read_metric, options, one, "etcd_debugging_auth_revision")) for one in options.endpoints)
    revision = max((value for value in values if isinstance(value, float)), default=None)
    from_metric = None if revision is None else _state_text(round(revision), is_enabled=False)
    if from_metric == NEVER_USED:
        return from_metric
    # Only AuthStatus shows whether authentication is enabled, but each call adds an entry to etcd's WAL.
    with Client(options) as client:
        version = _minor_version(client.maintenance.status().version)
        if version == _WITH_AUTH_STATUS and len(client.cluster.members(linearizable=False).members) > 1:
            version = _cluster_version(options)
        if version >= _WITH_AUTH_STATUS:
            status = client.auth.status()
            return _state_text(status.revision, is_enabled=status.is_enabled)
    return from_metric


def _cluster_version(options: ConnectionOptions) -> tuple[int, ...]:
    """Return the (major, minor) version of the oldest member, or an empty tuple if no endpoint reports it."""
    for endpoint in options.endpoints:
        with suppress(errors.BackstayError, ValueError, KeyError, TypeError):
            return _minor_version(json.loads(read_page(options, endpoint, "/version"))["etcdcluster"])
    return ()


def _minor_version(text: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"[0-9]+", text)[:2]))


def _state_text(revision: int, *, is_enabled: bool) -> str:
    return f"{'on' if is_enabled else 'off'}-{revision}" if is_enabled or revision > 1 else NEVER_USED
