"""Settings that apply to all of a cluster's backups, and options for an individual backup."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from backstay.errors.findings import Finding
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.retention.policy import Policy
from backstay.runtime import machine
lazy from backstay.backups.companions.collect import collect_available
lazy from backstay.history.key_loss import CountsSince
lazy from backstay.repository.points.companions import CompanionSet
lazy from backstay.repository.points.incremental import BaseRule

USUAL_CLUSTER = "etcd"


@dataclass(frozen=True, slots=True)
class BackupSettings:
    """The settings for all backups of a cluster to one destination, regardless of which command takes them."""

    cluster: str
    root: Path = field(default_factory=machine.root)
    """The root directory under which the host's control-plane files are found."""
    companions: tuple[str, ...] = ()
    companion_recipients: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    cacert: Path | None = None
    """The etcd CA certificate. It is used with `endpoints` to determine whether the cluster runs on this host."""
    keys_elsewhere: bool = False
    given_up: tuple[str, ...] = ()
    report_file: Path | None = None
    """The file in which this host stores the details of its last backup assessment."""
    lock: Policy | None = None
    """If set, new objects are locked in storage for as long as this retention policy may need them."""
    has_archive: bool = False
    keeps_changes: bool = False
    """Whether changes are archived by timer-triggered runs instead of by a service."""
    max_key_loss: float = MAX_KEY_LOSS
    counts_elsewhere: CountsSince = lambda _: ()
    """A callback that returns the etcd key counts recorded at the cluster's other destinations."""
    settle_accepted: Callable[[Sequence[Finding]], Sequence[Finding]] = lambda findings: findings
    """A callback that filters this destination's data loss findings down to the unresolved ones. If the operator
    acknowledged a loss while this destination was unavailable, the callback also applies that acknowledgement here.
    """
    configured: Collection[str] | None = None
    """The names of all clusters in backstay.toml, or None if unknown. If this etcd was backed up under a name that is
    not listed, the cluster is assumed to have been renamed.
    """
    locations: tuple[str, ...] = ()
    """The locations of all destinations in backstay.toml. Archiving and extra backups leave enough free space for the
    destinations on the same disk.
    """

    def read_companions(self) -> tuple[CompanionSet | None, tuple[Finding, ...]]:
        """Read the control-plane files. A missing file is reported as a finding rather than an error, because an
        incomplete backup is better than none.
        """
        if not self.companions:
            return None, ()
        return collect_available(self.root, self.companions, self.companion_recipients)


@dataclass(frozen=True, slots=True)
class BackupOptions:
    """Options for a single backup."""

    taken: datetime | None = None
    """The backup's timestamp. Defaults to the current time."""
    began: datetime | None = None
    """The time at which reading the source started, if it differs from the backup's timestamp."""
    tags: tuple[str, ...] = ()
    full_because: str = ""
    """The reason why this must be a full backup that does not reuse existing files."""
    differs: str = ""
    """The evidence that etcd's history has diverged from the last backup, if the caller has already found some."""
    waits_for_archive: bool = True
    """Whether the backup waits for the change archive to catch up. This is false if archiving is itself waiting for
    this backup, because each would then wait for the other.
    """
    is_extra: bool = False
    """Whether this is an extra backup, taken to preserve etcd's history, for example after a deletion or to restart
    archiving. It is normally kept for seven days and does not replace a scheduled backup.
    """

    @property
    def rule(self) -> BaseRule:
        """The rule that determines when a full backup is taken."""
        return BaseRule(is_readable=True, forced=self.full_because)
