"""Findings of `doctor` about the API server, the kubelet, encryption and backups."""

from backstay.errors.findings import FindingKind, Severity

LOCKED_OUT = FindingKind(
    "locked-out",
    Severity.ERROR,
    "The API server runs, but refuses the administrator of admin.conf.",
    "renew the certificate in admin.conf, or bring the deleted binding of its group back with super-admin.conf",
)

API_SERVER_NOT_READY = FindingKind(
    "api-server-not-ready",
    Severity.ERROR,
    "The API server of this host does not run, does not answer, or reports that it is not ready.",
    "first repair what doctor reports about etcd, because the API server needs etcd; if the API server is still not "
    "ready, correct what doctor's row `API server` shows",
)
WRONG_ADDRESS = FindingKind(
    "api-server-etcd-address",
    Severity.ERROR,
    "The API server cannot reach etcd, because its flag --etcd-servers names an address at which etcd does not serve "
    "clients.",
    "write etcd's client URL, such as https://127.0.0.1:2379, into --etcd-servers in the API server's manifest; by default, "
    "port 2380 is only for connections between etcd's members",
)
WRONG_AUTHORITY = FindingKind(
    "api-server-etcd-authority",
    Severity.ERROR,
    "The API server refuses etcd's certificate, because the CA in its flag --etcd-cafile has not signed this certificate.",
    "write the path of etcd's CA into --etcd-cafile in the API server's manifest or unit",
)
API_SERVER_MANIFEST_MISSING = FindingKind(
    "api-server-manifest-missing",
    Severity.ERROR,
    "The kubelet does not start the API server, because its manifest is missing from the kubelet's manifest directory, or is "
    "not valid. Often somebody has moved the manifest away for a restore, and has not moved it back.",
    "move the manifest back, or correct it. If it is gone, write a new one with `sudo kubeadm init phase control-plane "
    "apiserver`. If you created the cluster with a configuration file, add --config FILE",
)

NO_BACKUP = FindingKind(
    "no-backup",
    Severity.WARNING,
    "No backup of this cluster was found on this host. Without a backup, lost data cannot be restored.",
    "save a backup now with `sudo backstay snapshot save FILE`; if you have backups in another directory, run doctor "
    "with --backups DIR",
)
TIMER_MISSING = FindingKind(
    "timer-missing",
    Severity.WARNING,
    "Other hosts of this cluster are set up for backups, but this one is not. It takes no turns, and cannot make the backups "
    "when they are down.",
    "run `backstay deploy systemd --hosts LIST --start`, where LIST has all hosts",
)
BACKUP_OLD = FindingKind(
    "backup-old",
    Severity.WARNING,
    "The newest backup is more than a day old. If etcd's data is lost, this backup cannot bring back the later writes.",
    "save a backup now with `sudo backstay snapshot save FILE`; if a scheduled job makes the backups, check that the job "
    "still works",
)
BACKUP_FAILING = FindingKind(
    "backup-failing",
    Severity.WARNING,
    "The last scheduled backup could not be saved to one repository. `backstay status` calls this attempt-failed.",
    "run `sudo backstay run --now`, which tries again, and prints the reason if it fails",
)
BACKUP_INVALID = FindingKind(
    "backup-invalid",
    Severity.ERROR,
    "The newest backup cannot be restored, because its file is damaged or incomplete.",
    "save a new backup now with `sudo backstay snapshot save FILE`; to see what is wrong with the damaged backup, "
    "run `backstay snapshot verify BACKUP`",
)
BACKUP_AHEAD = FindingKind(
    "backup-ahead",
    Severity.WARNING,
    "The newest backup has a higher revision than the running etcd. If the backup is of this cluster, etcd has gone back to an "
    "earlier state: it started with an empty data directory, or somebody restored an older backup. Kubernetes may look healthy "
    "although objects are missing.",
    "list the missing objects with `sudo backstay kube lost --from FILE`, where FILE is the backup; if those objects belong to "
    "this cluster, restore some of them (`backstay kube restore --help`), or everything (`backstay recover`)",
)
KEYS_GONE = FindingKind(
    "keys-gone",
    Severity.WARNING,
    "The number of users' keys has fallen by more than `max_key_loss` allows. That may be an accident, or a planned deletion. The "
    "last backup before it is held until you decide. `backstay status` calls this history-break.",
    "see what is missing with `sudo backstay kube lost`; if that was intended, run `backstay hold remove --reason TEXT`",
)
BACKUP_FILES = FindingKind(
    "backup-files",
    Severity.WARNING,
    "Not every file in a directory of --backups is a good snapshot of one cluster: some are damaged, unfinished, unreadable or of "
    "another cluster.",
    "run `sudo backstay verify DIR`, which says what is wrong with each file",
)
BACKUPS_LOCKED = FindingKind(
    "backups-locked",
    Severity.NOTE,
    "Files in a directory of --backups are encrypted, and doctor has no key for them. It could only compare them with the SHA-256 "
    "in their .json, if they have one.",
    "verify them where the key is; for files of age, add --identity FILE",
)
ON_DATA_DISK = FindingKind(
    "backups-on-data-disk",
    Severity.NOTE,
    "The backups are on the same file system as etcd's data. If backups fill this file system, etcd stops; if the disk "
    "fails, both the data and the backups are lost.",
    "move the backups to another file system, and keep a copy on another machine",
)
PLAIN = FindingKind(
    "backups-plain",
    Severity.NOTE,
    "Backups on this host are not encrypted. Whoever can read these files can read the cluster's data in them, including every "
    "Secret that the API server has not encrypted.",
    "save encrypted backups with `sudo backstay snapshot rotate DIR --keep 30d --encrypt-to KEY`, where KEY is a public "
    "SSH key or a public key of the program `age`; then delete the unencrypted files",
)

KEY_MISSING = FindingKind(
    "encryption-key-missing",
    Severity.ERROR,
    "The API server's EncryptionConfiguration does not contain a key that etcd's data needs. The file was deleted or overwritten, "
    "for example by an installer that generated a new key.",
    "do not restart an API server that still works, because it may have the key in memory. Find the previous file on another "
    "control-plane host or in your installer's inventory, and add its key to the current file. Keep the current key, because newer "
    "objects need it",
)

MANIFEST_COPY = FindingKind(
    "manifest-copy",
    Severity.WARNING,
    "The kubelet's manifest directory contains a copy of a manifest. The kubelet also reads files that end "
    "in `.bak`, so it may start the pod with the old settings of the copy.",
    "move the copy out of the kubelet's manifest directory",
)
MANIFEST_MISSING = FindingKind(
    "manifest-missing",
    Severity.ERROR,
    "The kubelet does not start etcd, because etcd's manifest is missing from the kubelet's manifest directory, or is "
    "not valid. Often somebody has moved the manifest away to stop etcd, or made a mistake while editing it.",
    "move the manifest back, or correct it. If the manifest is gone but etcd's data exists, write a new manifest with "
    "`sudo kubeadm init phase etcd local`. If you created the cluster with a configuration file, add --config FILE. "
    "Without that option, the data must be in /var/lib/etcd",
)
KUBELET_FAILS = FindingKind(
    "kubelet-fails",
    Severity.ERROR,
    "The kubelet, which starts etcd on this host, exits at once or cannot start containers.",
    "correct the problem that the kubelet's log names, then run `sudo systemctl restart kubelet`",
)
IMAGE_MISSING = FindingKind(
    "image-missing",
    Severity.ERROR,
    "This host lacks an image that a pod of the control plane needs. The kubelet cannot start or restart the pod, unless it "
    "can download the image. The kubelet may have deleted the image, because the disk was nearly full.",
    "download the image, or import it from another host; if the image's name is wrong, correct the manifest",
)
POD_NOT_STARTED = FindingKind(
    "pod-not-started",
    Severity.ERROR,
    "The kubelet runs and etcd's manifest exists, but the kubelet has not started etcd's container.",
    "read `journalctl -u kubelet`: the image of etcd may be missing, or the container runtime may have stopped",
)
ENDED_FROM_OUTSIDE = FindingKind(
    "ended-from-outside",
    Severity.ERROR,
    "Another program stops etcd within minutes of each start.",
    "correct what doctor's row `supervisor` shows; if a large database starts slowly, allow more time in the startup probe or "
    "in TimeoutStartSec=",
)
CGROUPS_UNSUITABLE = FindingKind(
    "cgroups-unsuitable",
    Severity.ERROR,
    "The kubelet, k3s or RKE2 exits at once, so nothing starts etcd. Either the kernel's memory cgroup is not available, or the "
    "kubelet refuses to run with cgroup v1.",
    "read the log of the program that exits. If the log names the memory cgroup, add the parameters cgroup_memory=1 and "
    "cgroup_enable=memory to the kernel's command line. If the log says that the host uses cgroup v1, switch the host to cgroup "
    "v2. In both cases, restart the host",
)

FILES_MISSING = FindingKind(
    "control-plane-files-missing",
    Severity.ERROR,
    "A manifest, certificate or private key that the control plane needs is missing from this host, but an earlier backup "
    "contained it.",
    "run `sudo backstay doctor`, which names the backup and prints the command that restores the files. If you removed a file "
    "on purpose, add its path to `given_up` in backstay.toml",
)
