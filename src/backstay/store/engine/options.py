"""The options of an engine, and the result of each request."""

from dataclasses import dataclass
from typing import NamedTuple

from backstay.store.limits import ELECTION_TIMEOUT, MAX_OPERATIONS, MAX_REQUEST_BYTES, PROGRESS_INTERVAL
from backstay.store.responses import Answer
from backstay.text.values import ClusterId, MemberId, Revision


@dataclass(frozen=True, slots=True)
class EngineOptions:
    """The limits and the ids of an engine. Sizes are in bytes, and times in seconds."""

    member_id: MemberId
    cluster_id: ClusterId
    max_request_bytes: int = MAX_REQUEST_BYTES
    max_operations: int = MAX_OPERATIONS
    quota_bytes: int = 0
    """0 means etcd's default of 2 GiB; a negative number means no quota."""
    election_timeout: float = ELECTION_TIMEOUT
    lease_scan_interval: float = 0.5
    progress_interval: float = PROGRESS_INTERVAL
    """The time between two rounds of progress notifications on a watch stream. A random part of up to 10% is added."""
    compaction_step_keys: int = 2_000
    """How many keys one call of `drop_history` processes, which takes a few milliseconds."""
    read_only: bool = False
    """For serving a backup: every change is refused, and no lease expires."""


class RequestResult(NamedTuple):
    """The result of a request: the revision for the header, the answer, and the entry to journal, if there is one."""

    revision: Revision
    answer: Answer | None = None
    entry: bytes | None = None
