"""Defines the engine's configuration options and the result type of a request."""

from dataclasses import dataclass
from typing import NamedTuple

from backstay.store.limits import ELECTION_TIMEOUT, MAX_OPERATIONS, MAX_REQUEST_BYTES, PROGRESS_INTERVAL
from backstay.store.responses import Answer
from backstay.text.values import ClusterId, MemberId, Revision


@dataclass(frozen=True, slots=True)
class EngineOptions:
    """The engine's limits and its member and cluster IDs. Sizes are in bytes and durations are in seconds."""

    member_id: MemberId
    cluster_id: ClusterId
    max_request_bytes: int = MAX_REQUEST_BYTES
    max_operations: int = MAX_OPERATIONS
    quota_bytes: int = 0
    """The storage quota in bytes. 0 selects etcd's default of 2 GiB, and a negative value disables the quota."""
    election_timeout: float = ELECTION_TIMEOUT
    lease_scan_interval: float = 0.5
    progress_interval: float = PROGRESS_INTERVAL
    """The interval between progress notifications on a watch stream. Up to 10% of random jitter is added."""
    compaction_step_keys: int = 2_000
    """The number of keys processed per `drop_history` call. With the default, a call takes a few milliseconds."""
    read_only: bool = False
    """If true, all writes are rejected and leases are never revoked. This is used to serve a backup."""


class RequestResult(NamedTuple):
    """The result of a request: the revision for the response header, the response itself and the WAL entry to write, if any."""

    revision: Revision
    answer: Answer | None = None
    entry: bytes | None = None
