"""The contents of `backstay.toml` as typed values, which `parser` has checked. A field declares its setting."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path

from backstay.config import values
from backstay.config.settings import setting
from backstay.config.values import Form as Form
from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import Policy
from backstay.policy.tiers import Tier, retention_of


@dataclass(frozen=True, slots=True)
class RepositoryEntry:
    """A place for copies. `recipients` are for plain files only; a repository has its own list. `site` may be empty.

    `identity` is the file of an identity that opens the repository. Commands that people type use it, an agent does
    not. `every` is how often a plain file is written: each file contains the whole cluster, so the interval of the tier
    may be too short. `keep` is how long backups stay in this place, instead of the time in the tier. With `lock`, the storage
    refuses to delete objects before that time ends. With `requires_copy`, a backup is deleted only if another
    repository of the cluster has a verified copy of it, or if it is older than `keep` of the tier.
    """

    name: str
    location: str = field(metadata=setting(values.location))
    form: Form = field(default=Form.REPOSITORY, metadata=setting(values.form))
    site: str = field(default="", metadata=setting(values.site))
    recipients: tuple[str, ...] = field(default=(), metadata=setting(values.recipients))
    identity: Path | None = field(default=None, metadata=setting(values.identity))
    every: Period | None = field(default=None, metadata=setting(values.period))
    keep: Period | None = field(default=None, metadata=setting(values.period))
    lock: bool = field(default=False, metadata=setting(values.flag))
    requires_copy: bool = field(default=False, metadata=setting(values.flag))

    def keeps(self, tier: Tier) -> Period:
        """How long this place keeps backups of a cluster with this tier."""
        return tier.keep if self.keep is None else self.keep

    def retention(self, tier: Tier) -> Policy:
        """The retention policy for backups of a cluster with this tier."""
        return (
            tier.retention if self.keep is None else retention_of(tier.every, self.keep, tier.archived_for, tier.zone)
        )


@dataclass(frozen=True, slots=True)
class Cluster:
    """A cluster, how to reach it, and where its copies go. Passwords come from the environment.

    `companions` are layouts and paths whose files are stored with each backup. If `companion_recipients` are given, only they can
    read these files. With `maintain`, the host that makes the backups also runs drills and deletes expired backups.
    """

    name: str
    endpoints: tuple[str, ...] = field(metadata=setting(values.endpoints))
    tier: Tier = field(metadata=setting(values.tier))
    repositories: tuple[RepositoryEntry, ...] = field(metadata=setting(values.repositories))
    cacert: Path | None = field(default=None, metadata=setting(values.path))
    cert: Path | None = field(default=None, metadata=setting(values.path))
    key: Path | None = field(default=None, metadata=setting(values.path))
    user: str = field(default="", metadata=setting(values.user))
    site: str = field(default="", metadata=setting(values.site))
    companions: tuple[str, ...] = field(default=(), metadata=setting(values.companions))
    companion_recipients: tuple[str, ...] = field(default=(), metadata=setting(values.companion_recipients))
    maintain: bool = field(default=False, metadata=setting(values.flag))
    max_key_loss: float = field(default=MAX_KEY_LOSS, metadata=setting(values.share))
    keys_elsewhere: bool = field(default=False, metadata=setting(values.flag))
    """Whether a person keeps the keys of the cluster outside the backups."""
    given_up: tuple[str, ...] = field(default=(), metadata=setting(values.given_up))
    """The keys of etcd whose values need not decrypt, and the files that a backup need not have."""
    watch: bool = field(default=True, metadata=setting(values.flag))
    """Whether `run` also watches the health of etcd."""
    notice_deletions: bool = field(default=True, metadata=setting(values.flag))
    """Whether `run` notices deleted namespaces and definitions, and saves their last state."""
    accept_warnings: tuple[str, ...] = field(default=(), metadata=setting(values.warning_codes))
    """The codes of the warnings that `doctor` and the watch leave out."""
    keep_changes: Period | None = field(default=None, metadata=setting(values.period))
    """For how long `run` keeps every change, as it is written. `tier.changes` is what applies."""
    defragment: CronSchedule | None = field(default=None, metadata=setting(values.schedule))
    """When `run` defragments the members, in the time zone of the tier."""
    defragment_threshold: float = field(default=0.3, metadata=setting(values.share))
    """The share of a member's database that must be unused."""
    defragment_accept_pause: bool = field(default=False, metadata=setting(values.flag))
    """Whether a cluster with fewer than three voting members is defragmented too, although it is unavailable meanwhile."""

    @property
    def places(self) -> Mapping[str, str]:
        """The locations of the copies by name."""
        return {entry.name: entry.location for entry in self.repositories}

    @property
    def plain_copies(self) -> tuple[str, ...]:
        """The names of the copies that are plain files."""
        return tuple(entry.name for entry in self.repositories if entry.form is Form.PLAIN)

    @property
    def paces(self) -> Mapping[str, timedelta]:
        """The intervals of the copies that do not use the interval of the tier, by name."""
        return {entry.name: entry.every.length for entry in self.repositories if entry.every is not None}


@dataclass(frozen=True, slots=True)
class Configuration:
    """The contents of one file. `tiers` also has the built-in tiers. Settings that the file lacks are None or empty.

    `state_dir` is the state directory of this host. Both limits are in KiB per second, for all storages together. `alert`
    has one or several receivers of messages about failed backups, in the format of `backups.agent.alert_receivers`.
    """

    clusters: Mapping[str, Cluster]
    repositories: Mapping[str, RepositoryEntry]
    tiers: Mapping[str, Tier]
    state_dir: Path | None = field(default=None, metadata=setting(values.state_directory))
    limit_upload: int | None = field(default=None, metadata=setting(values.rate))
    limit_download: int | None = field(default=None, metadata=setting(values.rate))
    alert: str | tuple[str, ...] = field(default="", metadata=setting(values.alert))
    metrics_dir: Path | None = field(default=None, metadata=setting(values.metrics_directory))
    """The directory in which node_exporter looks for metrics."""
    push_to: str = field(default="", metadata=setting(values.pushgateway))
    """The address of a Pushgateway."""
    scratch_dir: Path | None = field(default=None, metadata=setting(values.scratch_directory))
    modified: datetime | None = field(default=None, compare=False)
    """When the file was last modified; None if the text came from no file."""
    file: Path | None = field(default=None, compare=False)

    @property
    def receivers(self) -> tuple[str, ...]:
        """The receivers in `alert`, be it one or a list."""
        return tuple(filter(None, (self.alert,))) if isinstance(self.alert, str) else self.alert

    def clusters_of(self, repository: str) -> tuple[Cluster, ...]:
        """The clusters that have a copy in the repository of this name."""
        return tuple(
            cluster
            for cluster in self.clusters.values()
            if repository in (entry.name for entry in cluster.repositories)
        )
