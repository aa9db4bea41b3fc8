"""The settings of a cluster's backups, and what a caller may add for a single one."""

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
    """What holds for every backup of a cluster in one copy, whoever makes it."""

    cluster: str
    root: Path = field(default_factory=machine.root)
    """The root directory of the host that has the companions."""
    companions: tuple[str, ...] = ()
    companion_recipients: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    cacert: Path | None = None
    """With `endpoints`, it shows whether the cluster is that of this host."""
    keys_elsewhere: bool = False
    given_up: tuple[str, ...] = ()
    report_file: Path | None = None
    """Where this host keeps the details of its last assessment."""
    lock: Policy | None = None
    """If set, the storage locks new objects for as long as this policy may need them."""
    has_archive: bool = False
    keeps_changes: bool = False
    """Whether the runs of a timer keep the archive, instead of a service."""
    max_key_loss: float = MAX_KEY_LOSS
    counts_elsewhere: CountsSince = lambda _: ()
    """The counts of keys in the other copies of the cluster."""
    settle_accepted: Callable[[Sequence[Finding]], Sequence[Finding]] = lambda findings: findings
    """Ends those of a copy's losses that a person has accepted while the copy was away. Returns the other findings."""
    configured: Collection[str] | None = None
    """The names of all clusters in backstay.toml; None if they are unknown. Any other name of this etcd is a former one."""
    locations: tuple[str, ...] = ()
    """Those of all copies in backstay.toml. The archive and extra backups leave room for the ones on their disk."""

    def read_companions(self) -> tuple[CompanionSet | None, tuple[Finding, ...]]:
        """Read the files. A missing one is only a finding: a backup without it is better than none."""
        if not self.companions:
            return None, ()
        return collect_available(self.root, self.companions, self.companion_recipients)


@dataclass(frozen=True, slots=True)
class BackupOptions:
    """What is special about one backup."""

    taken: datetime | None = None
    """The time of the point; the default is now."""
    began: datetime | None = None
    """When the reading of the source began, if that is not the time of the point."""
    tags: tuple[str, ...] = ()
    full_because: str = ""
    """Why the backup must use no file of earlier ones."""
    differs: str = ""
    """Why etcd does not continue the last backup, if the caller knows that already."""
    waits_for_archive: bool = True
    """False while the archive waits for this backup."""
    is_extra: bool = False
    """Whether it only saves etcd's history after an accident. It stays for seven days, and replaces no scheduled backup."""

    @property
    def rule(self) -> BaseRule:
        """When the backup is a full one."""
        return BaseRule(is_readable=True, forced=self.full_because)
