"""The plan for all hosts, as a value. Each host keeps a copy in its journal, so a new field needs a default."""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from backstay.recover.host.plan import PkiAction
from backstay.recover.sources.choice import OtherHostSources
from backstay.recover.sources.rows import SourceRow
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.verdict.source_options import SourceOptions


class Action(StrEnum):
    """What happens on a host."""

    KEEP = "keep"
    BOOTSTRAP = "bootstrap"
    JOIN = "join"
    RESTART_API_SERVER = "restart-api-server"


BEST_SOURCE = SourceOptions()


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedHost:
    """One host's part of the plan.

    `host` is the name for ssh, and `member` that of its etcd. `state` is what the plan has found there, for people.
    """

    host: str
    member: str
    state: str
    action: Action
    is_new: bool = False
    peer_urls: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedSource:
    """The data of the new cluster. The recovery stops if it would get other data, or would lose more."""

    options: SourceOptions
    row: SourceRow
    revision: int
    is_complete: bool
    """Whether it is proven to have every acknowledged write."""
    why_incomplete: str
    elsewhere: OtherHostSources
    needs_secrets: bool
    missing_keys: int | None = None
    """How many keys of the newest backup it lacks."""
    age: float = 0.0
    """See `RecoverPlan.source_age`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedMember:
    """A member that must leave the serving cluster first, because etcd adds no member while a voter is down."""

    name: str
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterPlan:
    """What a recovery does on each host.

    Without a `source`, the cluster serves, and other hosts join it at `join_url`, where it has the member `join_id`.
    `replaces_serving` are the members that serve data which the plan replaces, or that have writes which the result lacks. If there
    are any, the user has to type the name of a member. If the cluster `has_open_break`, it has that after the joins too.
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
    """Those `notices` that cannot change a person's answer."""
    situation: str = ""
    """What is wrong, in one sentence without its full stop."""
    scaled: str = ""
    """The StatefulSet that is scaled to 0."""
    keeps_leases: bool = True
    """Earlier releases kept all leases, and their plans lack this field."""
    keeps_served_data: bool = False
    """Whether the founder served, so that its own data means what it served. Once it is stopped, nothing else shows that."""
    unreadable: tuple[str, ...] = ()
    """The values that an API server will not decrypt, for people."""
    pki: PkiAction = PkiAction.NONE
    is_reinstalled: bool = False
    pki_doubt: str = ""
    omissions: tuple[str, ...] = ()
    """These two are as in a `RecoverPlan`."""

    def doing(self, *actions: Action) -> list[PlannedHost]:
        """The hosts with one of these actions."""
        return [host for host in self.hosts if host.action in actions]

    @property
    def accounted_for(self) -> tuple[str, ...]:
        """The members that cannot begin another cluster: they are lost, or the command holds the lock of their host.

        A host is given by its member's name and by its peer URLs, because the cluster may list it without that name: it has never
        started, or was rebuilt under another name. etcd's default URL identifies nobody.
        """
        urls = (url for host in self.hosts for url in host.peer_urls if url != DEFAULT_PEER_URLS)
        return (*self.gone, *(host.member for host in self.hosts), *urls)
