"""Checks whether all members of a cluster have the same data as the source: the same HashKV at the same revision.

Called after a cluster was started, and after a host has joined a cluster.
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
"""The errors that a store with users returns for a request without a user. Such an error also proves that the member runs."""


@dataclass(frozen=True, slots=True)
class HashPromise:
    """The HashKV that a started server must have at a revision."""

    revision: Revision
    hash: int


def agreed(
    clients: Mapping[str, Client], clock: Clock, where: str, promise: HashPromise | None = None
) -> HashPromise | None:
    """The HashKV that all members have; None if the store answers only requests with a user.

    `clients` has a client for the name of each member. Raises `MembersDisagree` if after `AGREE_SECONDS` the members still differ
    from each other or from `promise`.
    """
    problem: BackstayError | None = None
    answers: dict[str, HashPromise] = {}
    for _ in poll(clock, timeout=AGREE_SECONDS, interval=POLL_SECONDS):
        try:
            answers = _answers(clients, promise)
        except BackstayError as said:
            if isinstance(said, REFUSED_AND_ALIVE):
                return None
            problem = said  # the member lags behind, or has just compacted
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
    """The HashKV of each member at the promised revision, or at the newest revision if there is no promise."""
    revision = promise.revision if promise is not None else _newest(next(iter(clients.values())))
    return {name: _hash(client, revision) for name, client in clients.items()}


def _newest(client: Client) -> Revision:
    return client.kv.range(b"health", keys_only=True).header.revision


def _hash(client: Client, revision: Revision) -> HashPromise:
    """The HashKV at `revision`, or at the newest revision if the member refuses `revision` as compacted.

    Some releases refuse the compact revision itself. After a restore, the compact revision is also the newest revision.
    """
    with contextlib.suppress(errors.RevisionCompacted):
        return HashPromise(revision, client.maintenance.hash_kv(revision).hash)
    answer = client.maintenance.hash_kv()
    return HashPromise(answer.revision, answer.hash)
