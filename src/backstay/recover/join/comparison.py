"""Compares a joining member with its cluster, by the revision and the first keys.

A leader whose log begins with entry 1 sends only that log, even if its database is older than the log. The new member then lacks
data. Each function returns a proven difference in words, or an empty string. The last step of a join compares all data.
"""

from __future__ import annotations

import contextlib

from backstay import errors
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.membership import Membership
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.results import RangeResult
from backstay.runtime.wait import poll

_COMPARED_KEYS = 1000
_LEARNER_SECONDS = 10.0
"""For the entries since its copy. A learner that needs longer is compared as a voter, like one that needs a login."""


def compare_learner(cluster: Membership, learner: ConnectionOptions) -> str:
    """A learner serves no linearizable reads, so its applied index must prove that it does not lag."""
    try:
        wanted, status = cluster.ask(lambda: (_first_keys(cluster.client), cluster.client.maintenance.status()))
    except errors.BackstayError:
        return ""
    if status.header.member_id != wanted.header.member_id:
        return ""  # the index of another member may be older than the keys
    for _ in poll(cluster.clock, timeout=_LEARNER_SECONDS):
        try:
            with Client(learner, clock=cluster.clock) as own:
                found = own.maintenance.status()
                if (
                    found.header.cluster_id == status.header.cluster_id
                    and found.raft_applied_index >= status.raft_index
                ):
                    return _find_difference(wanted, own, serializable=True)
        except REFUSED_AND_ALIVE:
            break
        except errors.BackstayError:
            continue
    return ""


def compare_voter(cluster: Membership, voter: ConnectionOptions) -> str:
    """Compare a member that serves. Both reads are linearizable, so a member that only lags shows no difference."""
    with contextlib.suppress(errors.BackstayError), Client(voter, clock=cluster.clock) as own:
        return cluster.ask(lambda: _find_difference(_first_keys(cluster.client), own, serializable=False))
    return ""


def _find_difference(wanted: RangeResult, own: Client, *, serializable: bool) -> str:
    revision = wanted.header.revision
    try:
        found = _first_keys(own, revision, serializable=serializable)
    except errors.RevisionFuture:
        return f"it has not reached revision {revision}"
    ours, theirs = ([(item.key, item.mod_revision) for item in answer.items] for answer in (found, wanted))
    return "" if ours == theirs else f"it has other keys at revision {revision}"


def _first_keys(client: Client, revision: int = 0, *, serializable: bool = False) -> RangeResult:
    return client.kv.range(
        b"\0", range_end=b"\0", limit=_COMPARED_KEYS, keys_only=True, revision=revision, serializable=serializable
    )
