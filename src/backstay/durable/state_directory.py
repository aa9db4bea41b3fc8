"""The layout of the state directory, in which a host keeps its signing keys and what it remembers between commands.

Earlier releases have left files under these names, so none may change. The module that uses a directory names the files in it.

A new fact is a new JSON field with its own name and a default, or a new file. Readers ignore the fields that they do not know.
"""

import hashlib
import os
from pathlib import Path

from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_STATE

SIGNING_KEY = "signing.key"
KUBE_RESTORE = "kube-restore"
_ALERT_PREFIX = "alert-"

# Whoever resumes a recovery must find these on the host, so no setting moves them.
RECOVERY_JOURNALS = f"{SYSTEM_STATE}/recover"
CLUSTER_JOURNALS = f"{SYSTEM_STATE}/hosts"
REPAIR_JOURNALS = f"{SYSTEM_STATE}/repair"
REPAIR_SNAPSHOTS = f"{SYSTEM_STATE}/snapshots"
POD_SETTINGS = f"{SYSTEM_STATE}/pod.json"
POD_UPLOADS = f"{SYSTEM_STATE}/uploaded"


class StateDirectory:
    """The paths below one state directory. None of them needs to exist."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def repository(self, repository_id: str) -> Path:
        """The keys of this host for one repository, what it has seen there, and the spools of its archives."""
        return self.path / repository_id

    def signing_key(self, repository_id: str) -> Path:
        """The key with which this host signs its backups in one repository."""
        return self.repository(repository_id) / SIGNING_KEY

    def signing_keys(self) -> list[Path]:
        """The signing keys that exist."""
        return list(file_status.glob(self.path, f"*/{SIGNING_KEY}"))

    def cluster(self, name: str) -> ClusterDirectory:
        """What `run` remembers about one cluster."""
        return ClusterDirectory(self.clusters / name)

    def archive_reports(self, cluster: str) -> Path:
        """How far the archives of a cluster have come: a file for each copy."""
        return self.path / "archives" / cluster

    def status_cache(self, repository_id: str) -> Path:
        """The documents that `status` has read from a remote repository."""
        return self.path / "status-cache" / repository_id

    def changes_cache(self, repository_id: str) -> Path:
        """The last change of each key in the archive of a repository, encrypted."""
        return self.path / "changes-cache" / repository_id

    def secrets_of(self, configuration_file: Path) -> Path:
        """The private keys and secret files of a backstay.toml that is in a git working tree."""
        digest = hashlib.sha256(os.fsencode(configuration_file)).hexdigest()
        return self.secrets / f"{configuration_file.stem}-{digest[:8]}"

    @property
    def secrets(self) -> Path:
        """The parent of the directories of `secrets_of`."""
        return self.path / "secrets"

    @property
    def clusters(self) -> Path:
        """A `ClusterDirectory` for each cluster that this host has backed up."""
        return self.path / "clusters"

    @property
    def undelivered_alerts(self) -> Path:
        """A file for each receiver that did not get its last message."""
        return self.path / "undelivered"

    @property
    def key_custody(self) -> Path:
        """The private key files that are or were on this host, and the keys that have a tested copy."""
        return self.path / "key-custody"

    @property
    def maintainer(self) -> Path:
        """A second state directory for the keys of a maintainer, which the agent's unit may not read."""
        return self.path / "maintainer"

    @property
    def confirmed_marks(self) -> Path:
        """An empty file for each backup that a person has deleted on this host."""
        return self.path / "confirmed-marks"

    @property
    def fingerprints(self) -> Path:
        """The fingerprints of the last backups, by cluster and destination."""
        return self.path / "history"

    @property
    def hashes(self) -> Path:
        """When the members of each etcd cluster were last compared, by the id of the cluster."""
        return self.path / "hashes"

    @property
    def absent_disks(self) -> Path:
        """A second state directory for the fingerprints of plain files whose disk is not mounted."""
        return self.path / "absent"

    @property
    def drill_times(self) -> Path:
        """How long drills have taken, by the size of the database."""
        return self.path / "drills"

    @property
    def drilled_files(self) -> Path:
        """The hashes of the files that etcd has served in a drill."""
        return self.drill_times / "served"

    @property
    def kube_restore(self) -> Path:
        """The undo files of `kube restore`, and the snapshots that 0.7.0 has left beside them."""
        return self.path / KUBE_RESTORE

    @property
    def installed_units(self) -> Path:
        """The systemd units as backstay has written them, to notice a person's changes."""
        return self.path / "units"

    @property
    def removed_units(self) -> Path:
        """The units that `deploy systemd --remove` has taken away. Somebody may have edited them."""
        return self.path / "removed-units"

    @property
    def manual_starts(self) -> Path:
        """The command lines of the etcds that were started by hand. No setting moves them from the user's usual directory."""
        return self.path / "manual-starts"

    @property
    def logs(self) -> Path:
        """The diagnostic logs."""
        return self.path / "log"


class ClusterDirectory:
    """The paths of one cluster. The numbered files of `backups.agent.journal` are directly in `path`."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def lock(self, *, is_maintainer: bool = False) -> Path:
        """Locked during a run. A maintainer has its own, because it may work for hours, and must delay no backup."""
        return self.path / ("lock-maintainer" if is_maintainer else "lock")

    def service_lock(self, digest: str, *, is_maintainer: bool) -> Path:
        """Locked by the service whose backstay.toml has a path with this `digest`."""
        return self.path / (f"lock-staying-maintainer-{digest}" if is_maintainer else f"lock-staying-{digest}")

    @property
    def repositories(self) -> Path:
        """A file for each deployed repository, with its location."""
        return self.path / "repositories"

    @property
    def unfinished_deployment(self) -> Path:
        """Exists from the first change of `deploy systemd --start` until the units have started."""
        return self.path / "unfinished-deployment"

    def archive_lock(self, copy: str) -> Path:
        """Locked while a run stores changes in this repository."""
        return self.path / f"lock-archive-{copy}"

    def attempt(self, role: str) -> Path:
        """When the present work began. A killed run leaves this file behind."""
        return self.path / f"attempt-{role}"

    def alert(self, topic: str) -> Path:
        """The present trouble of one topic, and the last message about it."""
        return self.path / f"{_ALERT_PREFIX}{topic}"

    def alerts(self) -> list[Path]:
        """The files of all topics."""
        return [*file_status.glob(self.path, f"{_ALERT_PREFIX}*"), self.etcd_alert]

    def further_receiver(self, digest: str) -> ClusterDirectory:
        """The alerts to a receiver after the first."""
        return ClusterDirectory(self.path / "receivers" / digest)

    @property
    def etcd_alert(self) -> Path:
        """The alert about etcd itself. With the usual prefix, 0.6.0 would take it for a trouble that it could never end."""
        return self.path / "etcd-alert"

    @property
    def etcd_history(self) -> Path:
        """The samples of etcd's metrics and disks."""
        return self.path / "etcd-history"

    @property
    def corruption_checks(self) -> Path:
        """When each repository was last asked for new evidence of corruption, and a digest of that evidence."""
        return self.path / "corruption-checks"

    @property
    def auth(self) -> Path:
        """The last known revision of etcd's users and roles, and whether a backup contains it."""
        return self.path / "auth"

    @property
    def defragmentation(self) -> Path:
        """The last scheduled defragmentation."""
        return self.path / "defragmentation"

    @property
    def silence(self) -> Path:
        """The last silence note that was read from each repository."""
        return self.path / "silence"

    @property
    def outage(self) -> Path:
        """How many runs in a row have found no member of etcd serving."""
        return self.path / "outage"

    @property
    def inventory(self) -> Path:
        """The namespaces and definitions that etcd had at the last look."""
        return self.path / "inventory"

    @property
    def deletions(self) -> Path:
        """The namespaces and definitions that were deleted in the last seven days."""
        return self.path / "deletions"

    @property
    def request(self) -> Path:
        """Exists if the next run has to make backups, due or not."""
        return self.path / "requested"

    @property
    def verdict(self) -> Path:
        """The last verdict on the backups."""
        return self.path / "verdict"

    @property
    def record_spool(self) -> Path:
        """The entries that the record of a repository does not have yet."""
        return self.path / "unrecorded"

    @property
    def assessments(self) -> Path:
        """The details of the last backup's assessment: a file for each copy."""
        return self.path / "assessed"

    @property
    def accepted_losses(self) -> Path:
        """The losses that a person has accepted, for the repositories that were away then."""
        return self.path / "accepted-losses"
