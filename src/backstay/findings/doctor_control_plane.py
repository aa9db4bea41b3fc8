"""Findings that `doctor` reports about the API server, the kubelet, encryption and backups."""

from backstay.errors.findings import FindingKind, Severity

LOCKED_OUT = FindingKind(
    "locked-out",
    Severity.ERROR,
    "The API server is running but denies access with the credentials in admin.conf.",
    "renew the certificate in admin.conf. If the ClusterRoleBinding for the administrator's group was deleted, use "
    "super-admin.conf to recreate the binding",
)

API_SERVER_NOT_READY = FindingKind(
    "api-server-not-ready",
    Severity.ERROR,
    "The API server on this host is not running, not responding or not ready.",
    "the API server depends on etcd, so first fix any etcd problems that doctor reports; if the API server is still "
    "not ready, fix the problem shown in the `API server` row of the doctor output",
)
WRONG_ADDRESS = FindingKind(
    "api-server-etcd-address",
    Severity.ERROR,
    "The API server cannot reach etcd because --etcd-servers points to an address where etcd is not serving clients.",
    "set --etcd-servers in the API server manifest to the etcd client URL, such as https://127.0.0.1:2379; by "
    "default, port 2380 is only for peer traffic between etcd members",
)
WRONG_AUTHORITY = FindingKind(
    "api-server-etcd-authority",
    Severity.ERROR,
    "The API server rejects the etcd certificate because it was not signed by the CA in --etcd-cafile.",
    "set --etcd-cafile in the API server manifest or unit to the path of the etcd CA certificate",
)
API_SERVER_MANIFEST_MISSING = FindingKind(
    "api-server-manifest-missing",
    Severity.ERROR,
    "The kubelet cannot start the API server because its static pod manifest is missing or invalid. Often the "
    "manifest was moved out of the kubelet's manifest directory for a restore and was never moved back.",
    "move the manifest back or fix it. If it no longer exists, regenerate it with `sudo kubeadm init phase "
    "control-plane apiserver`, adding --config FILE if you created the cluster from a configuration file",
)

NO_BACKUP = FindingKind(
    "no-backup",
    Severity.WARNING,
    "No backup of this cluster was found on this host. Without a backup, lost data cannot be restored.",
    "take a backup now with `sudo backstay snapshot save FILE`; if your backups are in another directory, run doctor "
    "with --backups DIR",
)
TIMER_MISSING = FindingKind(
    "timer-missing",
    Severity.WARNING,
    "Backups are configured on other hosts in this cluster, but not on this one. This host is not part of the backup "
    "rotation and cannot take over if the others are down.",
    "run `backstay deploy systemd --hosts LIST --start`, where LIST includes all hosts",
)
BACKUP_OLD = FindingKind(
    "backup-old",
    Severity.WARNING,
    "The latest backup is more than a day old. If etcd loses its data, this backup cannot restore any writes made since then.",
    "take a backup now with `sudo backstay snapshot save FILE`; if backups are scheduled, check that the job is still working",
)
BACKUP_FAILING = FindingKind(
    "backup-failing",
    Severity.WARNING,
    "The last scheduled backup could not be saved to one of the repositories. `backstay status` reports the same "
    "problem as `attempt-failed`.",
    "retry with `sudo backstay run --now`, which prints the reason if the backup fails again",
)
BACKUP_INVALID = FindingKind(
    "backup-invalid",
    Severity.ERROR,
    "The latest backup cannot be restored because the file is corrupt or incomplete.",
    "take a new backup now with `sudo backstay snapshot save FILE`; to find out what is wrong with the corrupt "
    "backup, run `backstay snapshot verify BACKUP`",
)
BACKUP_AHEAD = FindingKind(
    "backup-ahead",
    Severity.WARNING,
    "The latest backup has a higher revision than the running etcd. If the backup belongs to this cluster, etcd has "
    "reverted to an earlier state: either it started with an empty data directory, or an older backup was restored. "
    "Kubernetes may appear healthy even though objects are missing.",
    "list the missing objects with `sudo backstay kube lost --from FILE`, where FILE is the backup. If those objects "
    "belong to this cluster, restore them individually (`backstay kube restore --help`) or restore the whole cluster "
    "(`backstay recover`)",
)
KEYS_GONE = FindingKind(
    "keys-gone",
    Severity.WARNING,
    "The number of user keys has dropped by more than `max_key_loss` allows. Because the deletion may have been "
    "accidental, backstay places the preceding backup on hold until you decide whether to restore the keys. "
    "`backstay status` reports the same problem as `history-break`.",
    "list the missing objects with `sudo backstay kube lost`; if the deletion was intentional, run `backstay hold "
    "remove --reason TEXT`",
)
BACKUP_FILES = FindingKind(
    "backup-files",
    Severity.WARNING,
    "A directory specified with --backups contains files that are corrupt, incomplete, unreadable or from a "
    "different cluster.",
    "run `sudo backstay verify DIR` to see what is wrong with each file",
)
BACKUPS_LOCKED = FindingKind(
    "backups-locked",
    Severity.NOTE,
    "A directory specified with --backups contains encrypted files that doctor cannot decrypt. Without the private "
    "key, doctor could only verify the SHA-256 checksums of files that have a .json metadata file.",
    "verify the files on a host that has the private key; for files encrypted with age, add --identity FILE",
)
ON_DATA_DISK = FindingKind(
    "backups-on-data-disk",
    Severity.NOTE,
    "The backups are on the same file system as the etcd data. If backups fill this file system, etcd will stop; if "
    "the disk fails, both the data and the backups will be lost.",
    "move the backups to a different file system and keep a copy on another machine",
)
PLAIN = FindingKind(
    "backups-plain",
    Severity.NOTE,
    "Backups on this host are not encrypted. Anyone with access to these files can read the cluster data, including "
    "any Secrets that the API server does not encrypt at rest.",
    "take encrypted backups with `sudo backstay snapshot rotate DIR --keep 30d --encrypt-to KEY`, where KEY is an "
    "SSH or `age` public key; then delete the unencrypted files",
)

KEY_MISSING = FindingKind(
    "encryption-key-missing",
    Severity.ERROR,
    "The API server's EncryptionConfiguration is missing a key that is needed to decrypt data in etcd. The file was "
    "deleted or overwritten, for example by an installer that generated a new key.",
    "do not restart an API server that is still working, because it may have the encryption key in memory. Find the "
    "previous EncryptionConfiguration on another control-plane host or in your installer's inventory, and add the "
    "old key to the current file. Keep the current key as well, because newer objects are encrypted with it",
)

MANIFEST_COPY = FindingKind(
    "manifest-copy",
    Severity.WARNING,
    "The kubelet's manifest directory contains a duplicate manifest. The kubelet also reads files that end in "
    "`.bak`, so it may start the pod with outdated settings from the duplicate.",
    "move the duplicate out of the kubelet's manifest directory",
)
MANIFEST_MISSING = FindingKind(
    "manifest-missing",
    Severity.ERROR,
    "The kubelet cannot start etcd because its static pod manifest is missing or invalid. Often the manifest was "
    "moved out of the kubelet's manifest directory to stop etcd, or was edited incorrectly.",
    "move the manifest back or fix it. If the manifest has been deleted but the etcd data still exists, regenerate "
    "the manifest with `sudo kubeadm init phase etcd local`. If you created the cluster from a configuration file, "
    "add --config FILE. Without --config, the data must be in /var/lib/etcd",
)
KUBELET_FAILS = FindingKind(
    "kubelet-fails",
    Severity.ERROR,
    "The kubelet, which runs etcd on this host, exits immediately or cannot start containers.",
    "fix the problem reported in the kubelet log, then run `sudo systemctl restart kubelet`",
)
IMAGE_MISSING = FindingKind(
    "image-missing",
    Severity.ERROR,
    "An image required by a control-plane pod is missing from this host. Until the image can be pulled, the kubelet "
    "cannot start or restart the pod. The image may have been garbage-collected because the disk was nearly full.",
    "pull the image or import it from another host; if the image name is wrong, fix the manifest",
)
POD_NOT_STARTED = FindingKind(
    "pod-not-started",
    Severity.ERROR,
    "The kubelet is running and the etcd manifest exists, but the kubelet has not started the etcd container.",
    "check `journalctl -u kubelet`: the etcd image may be missing, or the container runtime may have stopped",
)
ENDED_FROM_OUTSIDE = FindingKind(
    "ended-from-outside",
    Severity.ERROR,
    "Another process is stopping etcd within minutes of each start.",
    "fix the problem shown in the `supervisor` row of the doctor output; if startup is slow because the database is "
    "large, allow more time in the startup probe or TimeoutStartSec=",
)
CGROUPS_UNSUITABLE = FindingKind(
    "cgroups-unsuitable",
    Severity.ERROR,
    "etcd is not being started because the kubelet, k3s or RKE2 exits immediately. Either the memory cgroup "
    "controller is unavailable, or the kubelet refuses to run on cgroup v1.",
    "check the log of the service that is exiting. If the log mentions the memory cgroup, add cgroup_memory=1 and "
    "cgroup_enable=memory to the kernel command line. If the error is about cgroup v1, switch the host to cgroup v2. "
    "In either case, reboot the host",
)

FILES_MISSING = FindingKind(
    "control-plane-files-missing",
    Severity.ERROR,
    "A manifest, certificate or private key required by the control plane is missing from this host, but was present "
    "in an earlier backup.",
    "run `sudo backstay doctor`, which identifies the backup and prints the command to restore the files. If you "
    "removed a file intentionally, add its path to `given_up` in backstay.toml",
)
