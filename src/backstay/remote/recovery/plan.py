"""The data model of a multi-host recovery plan. Each host stores a copy in its journal, so new fields must have defaults."""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from backstay.recover.host.plan import PkiAction
from backstay.recover.sources.choice import OtherHostSources
from backstay.recover.sources.rows import SourceRow
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.verdict.source_options import SourceOptions


class Action(StrEnum):
    """The action that the plan performs on a host."""

    KEEP = "keep"
    BOOTSTRAP = "bootstrap"
    JOIN = "join"
    RESTART_API_SERVER = "restart-api-server"


BEST_SOURCE = SourceOptions()


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedHost:
    """One host's part of the plan.

    `host` is its SSH name and `member` is the name of its etcd member. `state` is a human-readable description of what
    was found on the host.
    """

    host: str
    member: str
    state: str
    action: Action
    is_new: bool = False
    peer_urls: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedSource:
    """The source of the new cluster's data. The recovery aborts if it would restore older data or lose more than was planned."""

    options: SourceOptions
    row: SourceRow
    revision: int
    is_complete: bool
    """Whether the source has been verified to contain every acknowledged write."""
    why_incomplete: str
    elsewhere: OtherHostSources
    needs_secrets: bool
    missing_keys: int | None = None
    """The number of keys in the newest backup that are missing from this source."""
    age: float = 0.0
    """See `RecoverPlan.source_age`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedMember:
    """A member that must be removed from the running cluster first, because etcd refuses to add a member while a voting
    member is down.
    """

    name: str
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPlan:
    """The plan for a multi-host recovery.

    If `source` is None, the cluster is still running, and the other hosts join it through the member `join_id` at
    `join_url`.

    `replaces_serving` lists the members whose data is at risk, because they are still serving it or it contains writes
    that would be lost. If there are any, the user must confirm by typing a member name.

    `has_open_break` is true if there is unresolved evidence that the cluster has lost data. Adding the hosts to the
    cluster does not resolve that problem.
    """

    id: str
    hosts: tuple[PlannedHost, ...]
    source: PlannedSource | None = None
    join_url: str = ""
    join_id: str = ""
    removed: tuple[RemovedMember, ...] = ()
    gone: tuple[str, ...] = ()
    replaces_serving: tuple[str, ...] = ()
    data_dir: Path | None = None
    skip_hash_check: bool = False
    notices: tuple[str, ...] = ()
    has_open_break: bool = False
    routine_notices: tuple[str, ...] = ()
    """The subset of `notices` that is informational and does not affect the operator's decision."""
    situation: str = ""
    """A one-sentence description of the problem, without the final full stop."""
    scaled: str = ""
    """The StatefulSet that the recovery scales to zero."""
    keeps_leases: bool = True
    """Whether the recovery keeps leases. The default is true because earlier releases kept all leases and did not write
    this field.
    """
    keeps_served_data: bool = False
    """Whether the member that creates the new cluster was serving requests in a multi-member cluster when the plan was
    made. This is recorded because it cannot be determined once the member has been stopped.

    If it was, a recovery from that member's data directory normally keeps the data that clients could read there.
    """
    unreadable: tuple[str, ...] = ()
    """Human-readable descriptions of the values that an API server will be unable to decrypt."""
    pki: PkiAction = PkiAction.NONE
    is_reinstalled: bool = False
    pki_doubt: str = ""
    omissions: tuple[str, ...] = ()
    """The same as `RecoverPlan.omissions`. `pki_doubt` also has the same meaning as in `RecoverPlan`."""

    def doing(self, *actions: Action) -> list[PlannedHost]:
        """Return the hosts whose action is one of `actions`."""
        return [host for host in self.hosts if host.action in actions]

    @property
    def accounted_for(self) -> tuple[str, ...]:
        """The names and peer URLs of the members that cannot start a competing cluster, because they are lost or this
        command has locked their host.

        Peer URLs are needed to recognise a member that never started or was rebuilt under another name. etcd's default
        peer URL is omitted because it does not identify a host.
        """
        urls = (url for host in self.hosts for url in host.peer_urls if url != DEFAULT_PEER_URLS)
        return (*self.gone, *(host.member for host in self.hosts), *urls)
