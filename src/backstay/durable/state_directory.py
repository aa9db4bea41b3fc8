"""The layout of the state directory, where a host stores its signing keys and the state that persists between commands.

These names must not change, because earlier releases have created files under them. Other file names are defined by the
modules that use them.

To store new information, add a new file, or a JSON field with a new name and a default value. Most readers ignore
unknown fields.
"""

import hashlib
import os
from pathlib import Path

from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_STATE

SIGNING_KEY = "signing.key"
KUBE_RESTORE = "kube-restore"
_ALERT_PREFIX = "alert-"

# These paths are not configurable, so that anyone who resumes a recovery can find them on the host.
RECOVERY_JOURNALS = f"{SYSTEM_STATE}/recover"
CLUSTER_JOURNALS = f"{SYSTEM_STATE}/hosts"
REPAIR_JOURNALS = f"{SYSTEM_STATE}/repair"
REPAIR_SNAPSHOTS = f"{SYSTEM_STATE}/snapshots"
POD_SETTINGS = f"{SYSTEM_STATE}/pod.json"
POD_UPLOADS = f"{SYSTEM_STATE}/uploaded"


class StateDirectory:
    """The paths within a state directory. The paths do not have to exist."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def repository(self, repository_id: str) -> Path:
        """Return the directory for this host's local state about a repository. It contains the host's keys, a record of
        the repository contents that the host has seen, and archived changes that are waiting to be uploaded.
        """
        return self.path / repository_id

    def signing_key(self, repository_id: str) -> Path:
        """Return the path of the key that this host uses to sign backups in the given repository."""
        return self.repository(repository_id) / SIGNING_KEY

    def signing_keys(self) -> list[Path]:
        """Return the paths of all existing signing keys."""
        return list(file_status.glob(self.path, f"*/{SIGNING_KEY}"))

    def cluster(self, name: str) -> ClusterDirectory:
        """Return the directory in which `backstay run` stores its state for the named cluster."""
        return ClusterDirectory(self.clusters / name)

    def archive_reports(self, cluster: str) -> Path:
        """Return the directory that records a cluster's change archive progress, with one file per repository."""
        return self.path / "archives" / cluster

    def status_cache(self, repository_id: str) -> Path:
        """Return the directory in which `backstay status` caches documents read from a remote repository."""
        return self.path / "status-cache" / repository_id

    def changes_cache(self, repository_id: str) -> Path:
        """Return the path of the encrypted cache for a repository's change archive. The cache stores the latest change
        to each key.
        """
        return self.path / "changes-cache" / repository_id

    def secrets_of(self, configuration_file: Path) -> Path:
        """Return the directory that stores the private keys and other secrets for `configuration_file` if that file is
        inside a git working tree.
        """
        digest = hashlib.sha256(os.fsencode(configuration_file)).hexdigest()
        return self.secrets / f"{configuration_file.stem}-{digest[:8]}"

    @property
    def secrets(self) -> Path:
        """The parent of the directories returned by `secrets_of`."""
        return self.path / "secrets"

    @property
    def clusters(self) -> Path:
        """The directory that contains a `ClusterDirectory` for each cluster that this host has backed up."""
        return self.path / "clusters"

    @property
    def undelivered_alerts(self) -> Path:
        """The directory with one file for each alert receiver whose last message could not be delivered."""
        return self.path / "undelivered"

    @property
    def key_custody(self) -> Path:
        """The record of this host's current and former private key files. It also lists the keys of which a copy has
        been tested.
        """
        return self.path / "key-custody"

    @property
    def maintainer(self) -> Path:
        """A separate state directory for the maintenance keys, so that the agent's systemd unit can be denied access."""
        return self.path / "maintainer"

    @property
    def confirmed_marks(self) -> Path:
        """The directory that records which backups an operator has asked to delete on this host, with one empty file
        per backup.
        """
        return self.path / "confirmed-marks"

    @property
    def fingerprints(self) -> Path:
        """The directory that stores the revisions and hashes of the latest backups, by cluster and destination.
        backstay compares these summaries (fingerprints) to detect data loss.
        """
        return self.path / "history"

    @property
    def hashes(self) -> Path:
        """The directory that records when each cluster's member hashes were last compared, by cluster ID."""
        return self.path / "hashes"

    @property
    def absent_disks(self) -> Path:
        """The directory that keeps the revisions and hashes of plain backup files while their disk is not mounted. They
        allow such a backup to be compared with a later one once the disk is mounted again.
        """
        return self.path / "absent"

    @property
    def drill_times(self) -> Path:
        """The directory that records the duration of restore tests, by database size."""
        return self.path / "drills"

    @property
    def drilled_files(self) -> Path:
        """The path at which the hashes of tested backup files are recorded. A file is recorded once etcd has loaded and
        served it in a restore test.
        """
        return self.drill_times / "served"

    @property
    def kube_restore(self) -> Path:
        """The directory for the undo files of `kube restore`. It may also contain snapshots left by backstay 0.7.0."""
        return self.path / KUBE_RESTORE

    @property
    def installed_units(self) -> Path:
        """Copies of the systemd units as backstay wrote them, used to detect manual edits."""
        return self.path / "units"

    @property
    def removed_units(self) -> Path:
        """The directory in which `deploy systemd --remove` keeps removed units, because they may contain manual edits."""
        return self.path / "removed-units"

    @property
    def manual_starts(self) -> Path:
        """The saved command lines of manually started etcd processes. They are always stored in the user's default
        state directory.
        """
        return self.path / "manual-starts"

    @property
    def logs(self) -> Path:
        """The directory for diagnostic logs."""
        return self.path / "log"


class ClusterDirectory:
    """The state paths for one cluster. The numbered files of `backups.agent.journal` are stored directly in `path`."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def lock(self, *, is_maintainer: bool = False) -> Path:
        """Return the lock file that is held during a scheduled run. Maintenance uses a separate lock because it can
        take hours and must not delay backups.
        """
        return self.path / ("lock-maintainer" if is_maintainer else "lock")

    def service_lock(self, digest: str, *, is_maintainer: bool) -> Path:
        """Return the lock file held by a long-running service. `digest` is the hash of the path of the service's backstay.toml."""
        return self.path / (f"lock-staying-maintainer-{digest}" if is_maintainer else f"lock-staying-{digest}")

    @property
    def repositories(self) -> Path:
        """The directory with one file for each deployed repository, containing its location."""
        return self.path / "repositories"

    @property
    def unfinished_deployment(self) -> Path:
        """A marker file for an unfinished deployment. It exists from the time when `deploy systemd --start` makes its
        first change until the units have started.
        """
        return self.path / "unfinished-deployment"

    def archive_lock(self, copy: str) -> Path:
        """Return the lock file that is held while changes are archived to the repository `copy`."""
        return self.path / f"lock-archive-{copy}"

    def attempt(self, role: str) -> Path:
        """Return the file that records when the current backup or maintenance run started. The file is left behind if
        the process is killed.
        """
        return self.path / f"attempt-{role}"

    def alert(self, topic: str) -> Path:
        """Return the file that stores the current problem and the last message sent for an alert topic."""
        return self.path / f"{_ALERT_PREFIX}{topic}"

    def alerts(self) -> list[Path]:
        """Return the state files of all alert topics."""
        return [*file_status.glob(self.path, f"{_ALERT_PREFIX}*"), self.etcd_alert]

    def further_receiver(self, digest: str) -> ClusterDirectory:
        """Return the directory that stores the alert state of an additional receiver."""
        return ClusterDirectory(self.path / "receivers" / digest)

    @property
    def etcd_alert(self) -> Path:
        """The state file of the etcd health alert.

        Its name deliberately does not have the prefix of the other alert files. backstay 0.6.0 loads every file with
        that prefix, but would never be able to resolve this alert.
        """
        return self.path / "etcd-alert"

    @property
    def etcd_history(self) -> Path:
        """The file that stores samples of etcd's metrics and disk space."""
        return self.path / "etcd-history"

    @property
    def corruption_checks(self) -> Path:
        """The file that records when each repository was last checked for new signs of corruption, and a digest of the
        signs that were found.
        """
        return self.path / "corruption-checks"

    @property
    def auth(self) -> Path:
        """The file that records the last known revision of etcd's users and roles (the auth revision), and whether that
        revision has been backed up.
        """
        return self.path / "auth"

    @property
    def defragmentation(self) -> Path:
        """The file that records the last scheduled defragmentation."""
        return self.path / "defragmentation"

    @property
    def silence(self) -> Path:
        """The file that caches the last alert silence read from each repository."""
        return self.path / "silence"

    @property
    def outage(self) -> Path:
        """The file that counts the consecutive scheduled runs in which no etcd member was accepting requests."""
        return self.path / "outage"

    @property
    def inventory(self) -> Path:
        """The file that lists the namespaces and CustomResourceDefinitions found in etcd at the last check."""
        return self.path / "inventory"

    @property
    def deletions(self) -> Path:
        """The file that lists recently deleted namespaces and CustomResourceDefinitions."""
        return self.path / "deletions"

    @property
    def request(self) -> Path:
        """A marker file that makes the next scheduled run take backups even if none are due."""
        return self.path / "requested"

    @property
    def verdict(self) -> Path:
        """The file that stores the latest health assessment of the backups."""
        return self.path / "verdict"

    @property
    def record_spool(self) -> Path:
        """The queue of audit log entries about scheduled runs that have not been written to a repository yet."""
        return self.path / "unrecorded"

    @property
    def assessments(self) -> Path:
        """The directory that stores the assessment report for the last backup, with one file per repository."""
        return self.path / "assessed"

    @property
    def accepted_losses(self) -> Path:
        """The local record of the data losses that the operator has acknowledged. It is needed because a repository may
        be unavailable when the operator acknowledges a loss.
        """
        return self.path / "accepted-losses"
