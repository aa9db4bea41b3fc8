"""Checks that all members of a cluster have the same data by comparing HashKV values at the same revision.

The check runs after a cluster has been started and after a host has joined a cluster.
"""

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass

from backstay import errors
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.text.values import Revision

AGREE_SECONDS = 30.0
POLL_SECONDS = 0.05

REFUSED_AND_ALIVE = (errors.PermissionDenied, errors.AuthenticationFailed)
"""The errors that etcd returns for an unauthenticated request when authentication is enabled. They also show that the
member is running.
"""


@dataclass(frozen=True, slots=True)
class HashPromise:
    """The HashKV value that a newly started server is expected to report at a given revision."""

    revision: Revision
    hash: int


def agreed(
    clients: Mapping[str, Client], clock: Clock, where: str, promise: HashPromise | None = None
) -> HashPromise | None:
    """Wait until all members report the same HashKV and return it, or return None if etcd requires authentication.

    `clients` maps each member's name to its client. Raise `MembersDisagree` if the members still differ from each other
    or from the expected value after `AGREE_SECONDS`.
    """
    problem: BackstayError | None = None
    answers: dict[str, HashPromise] = {}
    for _ in poll(clock, timeout=AGREE_SECONDS, interval=POLL_SECONDS):
        try:
            answers = _answers(clients, promise)
        except BackstayError as said:
            if isinstance(said, REFUSED_AND_ALIVE):
                return None
            problem = said  # Retry, because the member may be lagging or may have just compacted.
        else:
            problem, found = None, set(answers.values())
            if len(found) == 1 and promise in (None, *found):
                return found.pop()
    if problem is None:
        why = ", ".join(
            f"{name} has HashKV {answer.hash} at revision {answer.revision}" for name, answer in answers.items()
        )
    elif isinstance(problem, errors.RevisionFuture):
        why = f"{problem.where} is missing the latest revisions"
    else:
        raise problem
    raise errors.MembersDisagree(
        "the members of this cluster do not have the same data",
        where=where,
        why=why
        + (
            f"; the cluster was created from data that had HashKV {promise.hash} at revision {promise.revision}"
            if promise
            else ""
        ),
    )


def _answers(clients: Mapping[str, Client], promise: HashPromise | None) -> dict[str, HashPromise]:
    """Return each member's HashKV. The hashes are normally computed at the revision of the expected hash (`promise`),
    or at the latest revision if there is no expected hash.
    """
    revision = promise.revision if promise is not None else _newest(next(iter(clients.values())))
    return {name: _hash(client, revision) for name, client in clients.items()}


def _newest(client: Client) -> Revision:
    return client.kv.range(b"health", keys_only=True).header.revision


def _hash(client: Client, revision: Revision) -> HashPromise:
    """Return the member's HashKV at `revision`. If the member reports that revision as compacted, use the latest
    revision instead.

    This fallback is needed after a restore, when the compact revision equals the latest revision. Some etcd releases
    reject a request that specifies the compact revision explicitly.
    """
    with contextlib.suppress(errors.RevisionCompacted):
        return HashPromise(revision, client.maintenance.hash_kv(revision).hash)
    answer = client.maintenance.hash_kv()
    return HashPromise(answer.revision, answer.hash)
