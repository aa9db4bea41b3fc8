"""The typed, validated contents of `backstay.toml`. Settings are declared in the fields' metadata."""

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
    """A backup destination defined in backstay.toml.

    * `site` may be empty.
    * `recipients` applies only to plain files, because a repository stores its own recipient list.
    * `identity` is a private key file that decrypts the repository. It is used by interactive commands but not by the
      backup agent.
    * `every` is the backup interval for plain files. Each file is a full backup, so the tier's interval may be too
      short.
    * `keep` overrides the tier's retention period for this destination.
    * `lock` makes the storage backend refuse deletions until the retention period ends.
    * `requires_copy` keeps a scheduled backup until another of the cluster's repositories has a verified copy, or until
      it is older than the tier's `keep`.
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
        """Return this destination's retention period for a cluster in the given tier."""
        return tier.keep if self.keep is None else self.keep

    def retention(self, tier: Tier) -> Policy:
        """Return this destination's retention policy for a cluster in the given tier."""
        return (
            tier.retention if self.keep is None else retention_of(tier.every, self.keep, tier.archived_for, tier.zone)
        )


@dataclass(frozen=True, slots=True)
class Cluster:
    """A cluster defined in backstay.toml: how to connect to it and where to store its backups. Passwords are read from
    environment variables.

    `companions` lists the layouts and paths of the control-plane files to store with each backup. If
    `companion_recipients` is set, only those recipients can decrypt the files. With `maintain`, the backup host also
    runs restore tests and deletes expired backups.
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
    """Whether the operator stores the cluster's certificates and keys separately from the backups."""
    given_up: tuple[str, ...] = field(default=(), metadata=setting(values.given_up))
    """The data that the operator has acknowledged as lost: etcd keys whose values cannot be decrypted, and files that
    are missing from the backups.
    """
    watch: bool = field(default=True, metadata=setting(values.flag))
    """Whether `backstay run` also monitors etcd's health."""
    notice_deletions: bool = field(default=True, metadata=setting(values.flag))
    """Whether `backstay run` detects deleted namespaces and CRDs and preserves their last contents."""
    accept_warnings: tuple[str, ...] = field(default=(), metadata=setting(values.warning_codes))
    """The warning codes that `doctor` and the etcd health monitor suppress."""
    keep_changes: Period | None = field(default=None, metadata=setting(values.period))
    """The configured retention period for the change archive. The effective value is `tier.changes`."""
    defragment: CronSchedule | None = field(default=None, metadata=setting(values.schedule))
    """The schedule on which `backstay run` defragments the members, in the tier's time zone."""
    defragment_threshold: float = field(default=0.3, metadata=setting(values.share))
    """The fraction of a member's database that must be unused before it is defragmented."""
    defragment_accept_pause: bool = field(default=False, metadata=setting(values.flag))
    """Whether to defragment a cluster with fewer than three voting members, even though this makes it temporarily unavailable."""

    @property
    def places(self) -> Mapping[str, str]:
        """The locations of the cluster's backup destinations, keyed by name."""
        return {entry.name: entry.location for entry in self.repositories}

    @property
    def plain_copies(self) -> tuple[str, ...]:
        """The names of the destinations that store plain snapshot files."""
        return tuple(entry.name for entry in self.repositories if entry.form is Form.PLAIN)

    @property
    def paces(self) -> Mapping[str, timedelta]:
        """The backup intervals of the destinations that override the tier's interval, keyed by name."""
        return {entry.name: entry.every.length for entry in self.repositories if entry.every is not None}


@dataclass(frozen=True, slots=True)
class Configuration:
    """The contents of a configuration file. `tiers` includes the built-in tiers, and omitted settings are None or
    empty.

    `state_dir` is this host's state directory. The upload and download limits are in KiB per second and are shared by
    all storage backends. `alert` specifies one or more receivers for alerts about failed backups;
    `backups.agent.alert_receivers` defines their format.
    """

    clusters: Mapping[str, Cluster]
    repositories: Mapping[str, RepositoryEntry]
    tiers: Mapping[str, Tier]
    state_dir: Path | None = field(default=None, metadata=setting(values.state_directory))
    limit_upload: int | None = field(default=None, metadata=setting(values.rate))
    limit_download: int | None = field(default=None, metadata=setting(values.rate))
    alert: str | tuple[str, ...] = field(default="", metadata=setting(values.alert))
    metrics_dir: Path | None = field(default=None, metadata=setting(values.metrics_directory))
    """The directory that node_exporter's textfile collector reads metrics from."""
    push_to: str = field(default="", metadata=setting(values.pushgateway))
    """The URL of a Prometheus Pushgateway."""
    scratch_dir: Path | None = field(default=None, metadata=setting(values.scratch_directory))
    modified: datetime | None = field(default=None, compare=False)
    """The file's modification time, or None if the configuration was not read from a file."""
    file: Path | None = field(default=None, compare=False)

    @property
    def receivers(self) -> tuple[str, ...]:
        """The alert receivers as a tuple, whether `alert` is a single value or a list."""
        return tuple(filter(None, (self.alert,))) if isinstance(self.alert, str) else self.alert

    def clusters_of(self, repository: str) -> tuple[Cluster, ...]:
        """Return the clusters that are backed up to the named repository."""
        return tuple(
            cluster
            for cluster in self.clusters.values()
            if repository in (entry.name for entry in cluster.repositories)
        )
