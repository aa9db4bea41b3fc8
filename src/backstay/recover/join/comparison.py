"""Compares a joining member with the cluster before and after its promotion, using the revision, the key count and the
first keys.

A new member can end up with incomplete data. If the leader's Raft log starts at entry 1, the leader sends only the log
and no snapshot. The new member then never receives data that was in the leader's database before the log began.

Each function returns a description of a confirmed difference, or an empty string. The last step of a join compares all
data.
"""

import contextlib
from dataclasses import replace

from backstay import errors
from backstay.cluster.membership import Membership
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.results import RangeResult
from backstay.runtime.wait import poll

_COMPARED_KEYS = 1000
_LEARNER_SECONDS = 10.0
"""How long to wait for a learner to accept client connections. If it does not accept them in time, its data cannot be
compared with the cluster's until it has been promoted.
"""


class _LearnerLeft(Exception):
    """Raised if the learner becomes unreachable. This can happen because some startup scripts run etcd briefly as a
    test and then stop it. The learner may then not accept clients again until it is promoted.
    """


def compare_learner(cluster: Membership, learner: ConnectionOptions) -> str:
    """Compare a learner's keys with the cluster's. Learners do not serve linearizable reads, so this first waits until
    the learner's applied index has caught up.
    """
    for _ in poll(cluster.clock, timeout=_LEARNER_SECONDS):
        options = replace(learner, credentials=replace(learner.credentials.without_login(), token=_token(cluster)))
        wanted, status = cluster.ask(lambda: (_first_keys(cluster.client), cluster.client.maintenance.status()))
        if status.header.member_id != wanted.header.member_id:
            # The keys and the status came from different members, so the Raft index in the status may not include the
            # latest changes to the keys. Retry.
            continue
        try:
            with Client(options, clock=cluster.clock) as own:
                if own.maintenance.status().header.cluster_id == status.header.cluster_id:
                    _wait_applied(cluster, own, status.raft_index)
                    return _find_difference(wanted, own, serializable=True)
        except _LearnerLeft:
            continue
        except errors.BackstayError as problem:
            if isinstance(problem, cluster.refusal):
                raise
    return ""


def compare_voter(cluster: Membership, voter: ConnectionOptions) -> str:
    """Compare a voting member's keys with the cluster's. Both reads are linearizable, so replication lag is not
    reported as a difference.
    """
    with contextlib.suppress(errors.BackstayError), Client(voter, clock=cluster.clock) as own:
        return cluster.ask(lambda: _find_difference(_first_keys(cluster.client), own, serializable=False))
    return ""


def _token(cluster: Membership) -> str:
    """Return an authentication token for the learner, which rejects logins but accepts tokens issued by a voting member."""
    login = cluster.client.options.credentials
    if login.user:
        with contextlib.suppress(errors.BackstayError):  # Authentication may be disabled.
            return cluster.ask(lambda: cluster.client.auth.authenticate(login.user, login.password))
    return login.token


def _wait_applied(cluster: Membership, learner: Client, index: int) -> None:
    def complain() -> None:
        raise errors.ClusterUnavailable("the learner has not applied the entire Raft log yet")

    def has_applied() -> bool:
        try:
            return learner.maintenance.status().raft_applied_index >= index
        except errors.EndpointUnreachable as problem:
            raise _LearnerLeft from problem

    cluster.until(has_applied, complain, "verifying the learner's data")


def _find_difference(wanted: RangeResult, own: Client, *, serializable: bool) -> str:
    revision = wanted.header.revision
    try:
        found = _first_keys(own, revision, serializable=serializable)
    except errors.RevisionFuture:
        return f"it has not reached revision {revision}"
    ours, theirs = ([(item.key, item.mod_revision) for item in answer.items] for answer in (found, wanted))
    return "" if (ours, found.count) == (theirs, wanted.count) else f"its keys differ at revision {revision}"


def _first_keys(client: Client, revision: int = 0, *, serializable: bool = False) -> RangeResult:
    return client.kv.range(
        b"\0", range_end=b"\0", limit=_COMPARED_KEYS, keys_only=True, revision=revision, serializable=serializable
    )
