"""Derives a cluster's backup objectives: how often it is backed up, where and for how long backups are kept, and which
parts of the 3-2-1 rule are not met.
"""

from dataclasses import dataclass
from datetime import timedelta
from urllib.parse import urlsplit

from backstay.blobs.location import Location, parse_location
from backstay.config.model import Cluster, Form, RepositoryEntry
from backstay.durable.mounts import share_server
from backstay.policy.retention.periods import Period
from backstay.policy.schedule import usual_interval
from backstay.policy.three_two_one import CopyStorage, missing
from backstay.policy.tiers import Tier

OBJECT_STORES = ("s3", "gs", "az")


@dataclass(frozen=True, slots=True)
class Copy:
    """A backup destination. `system` identifies its failure domain, such as this host's disks, a server or an object
    store.

    `every` and `keep` are None if the tier's values apply. `lock` and `requires_copy` have the same meaning as in
    `RepositoryEntry`.
    """

    name: str
    location: str
    form: Form
    site: str
    system: str
    object_store: bool
    every: Period | None = None
    keep: Period | None = None
    lock: bool = False
    requires_copy: bool = False

    @property
    def place(self) -> CopyStorage:
        """The storage properties that are relevant to the 3-2-1 rule."""
        return CopyStorage(self.system, self.site, self.object_store, self.form is Form.PLAIN)


@dataclass(frozen=True, slots=True)
class Promise:
    """The backup objectives for a cluster.

    `interval` is the longest time between the starts of two scheduled backups, assuming that none fails. `missing`
    lists the requirements of the 3-2-1 rule that the destinations do not meet.
    """

    cluster: str
    tier: Tier
    interval: timedelta
    copies: tuple[Copy, ...]
    missing: tuple[str, ...]


def promise_of(cluster: Cluster) -> Promise:
    """Return the backup objectives for `cluster`."""
    copies = tuple(_copy(repository) for repository in cluster.repositories)
    tier = cluster.tier
    interval = (
        usual_interval(tier.every.length, tier.rpo.length) if tier.schedule is None else tier.schedule.longest_pause
    )
    return Promise(cluster.name, cluster.tier, interval, copies, missing(cluster.site, [copy.place for copy in copies]))


def _copy(entry: RepositoryEntry) -> Copy:
    where = parse_location(entry.location)
    object_store = where.scheme in OBJECT_STORES
    return Copy(
        entry.name,
        str(where),
        entry.form,
        entry.site,
        _system(where),
        object_store,
        entry.every,
        entry.keep,
        entry.lock,
        entry.requires_copy,
    )


def _system(where: Location) -> str:
    """Return the failure domain of a storage location. Buckets at the same endpoint, or directories on the same host,
    share a failure domain.
    """
    if where.scheme not in OBJECT_STORES:
        return where.host or share_server(where.path) or "this host"
    if endpoint := where.parameters.get("endpoint"):
        return urlsplit(endpoint).netloc or endpoint
    site = where.parameters.get("account") or where.parameters.get("region", "")
    return f"{where.scheme} {site}".strip()


def unkept_changes(cluster: Cluster) -> str:
    """Return a warning if `keep_changes` is set but has no effect because the cluster is backed up only to plain files.
    Otherwise, return an empty string.
    """
    if cluster.keep_changes is None or cluster.tier.archived_for is not None:
        return ""
    return (
        f"plain backup files do not support continuous archiving, so you could lose up to {cluster.tier.rpo} of "
        "changes; to use `keep_changes`, back up to a repository"
    )
