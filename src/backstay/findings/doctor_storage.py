"""Findings that `doctor` reports about etcd's disk, data, quota and performance."""

from backstay.errors.findings import FindingKind, Severity

DATABASE_DAMAGED = FindingKind(
    "database-damaged",
    Severity.ERROR,
    "An etcd database is corrupt: etcd will either panic when reading it or serve incorrect data.",
    "do not delete the data directory, because its WAL may contain the most recent writes. Run `sudo backstay "
    "doctor` to find out whether to recover from another member, from this member's files or from a backup",
)
LOG_EMPTY = FindingKind(
    "log-empty",
    Severity.ERROR,
    "etcd was interrupted during its first start, so its WAL does not contain a member list. As a result, etcd "
    "ignores --initial-cluster and never elects a leader. This member has never stored any keys.",
    "move the `member/` subdirectory out of the data directory and restart etcd. Run `sudo backstay doctor` to find "
    "out whether --fix can do this for you, and whether you should restore a backup instead",
)
DATA_ELSEWHERE = FindingKind(
    "data-elsewhere",
    Severity.ERROR,
    "The configured etcd data directory is missing or nearly empty, but another directory on this host contains etcd "
    "data. Often the data was moved without updating --data-dir, or --data-dir was changed without moving the data.",
    "check which directory contains the data that you need. To switch to the other directory, set --data-dir to its "
    "path; for a static pod, also update the mountPath and hostPath of the data volume. Clients will then see only "
    "the data in that directory",
)
DATA_UNMOUNTED = FindingKind(
    "data-unmounted",
    Severity.ERROR,
    "The etcd data exists only inside the container because the manifest does not mount a host directory at "
    "--data-dir. If the container is deleted, this member will lose all of its data.",
    "first save a snapshot with `sudo backstay snapshot save FILE`. If there are other members, keep this container "
    "running until they have quorum without it. Then fix --data-dir or its volume mount in the manifest. This "
    "restarts etcd with an empty data directory, so you must restore the data. If a majority of members are still "
    "healthy, run `sudo backstay recover --join URL` with the client URL of one of them. If this is the only member, "
    "run `sudo backstay recover --from FILE --cluster-name MEMBER-NAME`",
)
DATA_REMOVED = FindingKind(
    "data-removed",
    Severity.ERROR,
    "etcd is still running, but a file that it needs was deleted, moved or replaced. When etcd next starts, it will "
    "not find its current data. If the `member/snap` or `member/wal` directory is also missing, etcd will exit "
    "within 30 seconds.",
    "do not stop or restart etcd yet. (1) Immediately run `sudo backstay snapshot save FILE`. If that fails, copy "
    "the database from the /proc path that doctor reports. (2) If the files were moved within the same file system, "
    "move them back and rerun doctor. (3) Otherwise, if the other members have quorum, run `sudo backstay recover "
    "--join URL --cluster-name MEMBER-NAME` with the client URL of one of them. (4) If this is the only member, stop "
    "its clients and repeat step 1 to capture their last writes. Then run `sudo backstay recover --from FILE "
    "--cluster-name MEMBER-NAME`, adding --skip-hash-check if FILE is a copy of the database",
)
LOG_ELSEWHERE = FindingKind(
    "log-elsewhere",
    Severity.ERROR,
    "etcd is not responding to clients because it is configured to use an outdated WAL. This member's latest WAL is "
    "in another directory.",
    "in the etcd configuration, set --wal-dir to the directory that contains the latest WAL; do not restore a "
    "backup, because no data has been lost",
)

MOUNT_SILENT = FindingKind(
    "mount-silent",
    Severity.WARNING,
    "The server for a mounted file system, such as an NFS share, is not responding. doctor did not search that file "
    "system for backups or data.",
    "start the file server or restore network connectivity to it, then run doctor again before restoring anything",
)
MOUNT_BLOCKS = FindingKind(
    "mount-blocks",
    Severity.ERROR,
    "doctor cannot finish its checks because it is blocked on a mounted file system whose server is not responding. "
    "If the etcd data or configuration is on that file system, etcd may hang as well.",
    "start the file server or restore network connectivity to it, then run doctor again. Until then, do not restore "
    "a backup, because the etcd data may be intact",
)
CHECKS_UNFINISHED = FindingKind(
    "checks-unfinished",
    Severity.WARNING,
    "doctor timed out before finishing its checks, so the state of this host is unknown. The host may be overloaded, "
    "or a disk may be unresponsive.",
    "run doctor again before making any changes",
)
DISK_FULL = FindingKind(
    "disk-full",
    Severity.ERROR,
    "The etcd data disk is full, which causes etcd to stop. The file that etcd was writing may be corrupt.",
    "free up space on this file system, for example by moving old backups to another disk or removing container "
    "images that you can pull again. Do not delete any etcd files, including old .wal files. Then start etcd; if it "
    "fails to start, run `sudo backstay doctor` again",
)
DISK_LOW = FindingKind(
    "disk-low",
    Severity.WARNING,
    "The etcd data disk is nearly full or is filling up quickly. etcd will stop when the disk is full.",
    "free up space on this file system or expand it",
)
DISK_READ_ONLY = FindingKind(
    "disk-read-only",
    Severity.ERROR,
    "etcd cannot write because its data is on a file system that is mounted read-only. The kernel often remounts a "
    "file system read-only after a disk error.",
    "check `sudo dmesg` for disk errors. If the disk is failing, repair or replace it; otherwise, remount the file "
    "system read-write. Then run `sudo backstay doctor` again",
)
DISK_FAILING = FindingKind(
    "disk-failing",
    Severity.ERROR,
    "The kernel cannot read an etcd file because the disk is failing or the file system is corrupt.",
    "check `sudo dmesg` for the error. Replace the disk if it is failing, or unmount and repair the file system if "
    "it is corrupt. Then run `sudo backstay doctor` again, because data may be missing",
)
INODES_GONE = FindingKind(
    "inodes-gone",
    Severity.ERROR,
    "The etcd data file system has run out of inodes, so etcd cannot create files and stops even if there is free disk space.",
    "delete small files that are no longer needed. To count the files in each directory, run `sudo du --inodes -x -d "
    "3 DIR`, where DIR is the mount point",
)
INODES_LOW = FindingKind(
    "inodes-low",
    Severity.WARNING,
    "The etcd data file system is running out of inodes. When none are left, etcd will be unable to create files and "
    "will stop, even if there is free disk space.",
    "delete small files that are no longer needed. To count the files in each directory, run `sudo du --inodes -x -d "
    "3 DIR`, where DIR is the mount point",
)
BACKUP_DISK_LOW = FindingKind(
    "backup-disk-low",
    Severity.WARNING,
    "The backup disk does not have enough free space for two more backups, so upcoming backups may fail.",
    "free up space on this disk or keep fewer backups. If you use `snapshot rotate`, reduce the --keep period, as in "
    "`backstay snapshot rotate DIR --keep 14d`. Leave space for one extra backup, because the command saves the new "
    "backup before deleting old ones. By default, the latest three backups are always kept, and so are backups that "
    "`snapshot rotate` did not create",
)
FILE_SYSTEM_UNSUITABLE = FindingKind(
    "file-system-unsuitable",
    Severity.ERROR,
    "etcd cannot use its data directory because file locking, fsync or mmap fails on that file system. This can "
    "happen on network file systems and on directories shared between a virtual machine and its host.",
    "do not restore a backup, because the data is still there. Stop etcd and copy its data directory to a local ext4 "
    "or XFS disk. If etcd runs as a static pod, set the hostPath of its data volume to the new path; otherwise, "
    "update --data-dir",
)
SPACE_REFUSED = FindingKind(
    "space-refused",
    Severity.ERROR,
    "The etcd data file system has free space, but etcd cannot use it: either a disk quota has been exceeded or "
    "btrfs has run out of metadata space.",
    "increase the disk quota, or run a btrfs balance to free unallocated space; then start etcd",
)
WRITE_FORBIDDEN = FindingKind(
    "write-forbidden",
    Severity.ERROR,
    "etcd cannot write to its data directory because its unit or container configuration makes the directory read-only.",
    "if the unit sets ProtectSystem=, add the data directory to ReadWritePaths=; for a container, mount the data "
    "directory without `ro` or `readOnly: true`",
)
OTHER_DISK = FindingKind(
    "other-disk",
    Severity.ERROR,
    "The wrong disk is mounted at the etcd data directory: the disk contains an operating system instead of etcd "
    "data. Device names in /etc/fstab, such as /dev/sdb, can refer to a different disk after a reboot.",
    "unmount the wrong disk without modifying it. Find the UUID of the etcd disk with `lsblk -f`, use that UUID in "
    "/etc/fstab, and mount the disk",
)
DISK_UNMOUNTED = FindingKind(
    "disk-unmounted",
    Severity.ERROR,
    "The etcd data disk is listed in /etc/fstab but is not mounted. etcd sees an empty directory and may create a "
    "new, empty cluster.",
    "stop etcd, mount the disk, then start etcd; do not restore a backup unless the data on that disk is lost",
)
LOG_DIRECTORY_MOUNTED = FindingKind(
    "log-directory-mounted",
    Severity.ERROR,
    "etcd cannot create its WAL because the --wal-dir directory is a mount point or its parent directory is not writable.",
    "set --wal-dir to a subdirectory of a directory that etcd can write to. For example, if a disk is mounted at "
    "/wal, use --wal-dir=/wal/log",
)
SYNC_SLOW = FindingKind(
    "sync-slow",
    Severity.WARNING,
    "The disk is too slow for etcd: 99th-percentile fsync latency exceeds 10 ms. Slow writes can cause timeouts and "
    "leader elections.",
    "move the etcd data to a dedicated disk, preferably an SSD with power-loss protection",
)
SYNC_CRITICAL = FindingKind(
    "sync-critical",
    Severity.ERROR,
    "The disk is far too slow for etcd: some small writes take 100 ms or longer, which can cause the cluster to lose "
    "its leader.",
    "check whether the disk is failing or overloaded (`sudo dmesg`, `iostat -x 1`); move the etcd data to a dedicated disk",
)
MODE_TOO_OPEN = FindingKind(
    "mode-too-open",
    Severity.WARNING,
    "Other users on this host can read or modify the etcd data or private keys.",
    "run `sudo backstay doctor --fix` to restrict access to the owner (mode 0700 for directories, 0600 for files)",
)
MODE_REFUSED = FindingKind(
    "mode-refused",
    Severity.ERROR,
    "This etcd version refuses to start because its data directory is readable by other users (`exist without "
    "desired file permission`).",
    "set the data directory's mode to 0700, then start etcd; `sudo backstay doctor --fix` does both",
)
CLOSED_TO_ETCD = FindingKind(
    "closed-to-etcd",
    Severity.ERROR,
    "etcd does not have permission to open a file that it needs. This often happens when the data was restored as "
    "root but etcd runs as a different user.",
    "run `sudo backstay doctor --fix` to change the owner of the data and private keys to the user that runs etcd. "
    "If ownership is already correct, check the permissions of the file and its parent directories, and any SELinux "
    "or AppArmor rules",
)

QUOTA_EXCEEDED = FindingKind(
    "quota-exceeded",
    Severity.ERROR,
    "The database has reached its quota: etcd rejects new data until you free up space and disarm the NOSPACE alarm.",
    "run `sudo backstay doctor --fix` to compact and defragment the database and disarm the alarm; if the database "
    "is still large, look for large values with `sudo backstay keys live --sizes`",
)
QUOTA_LOW = FindingKind(
    "quota-low",
    Severity.WARNING,
    "The database is approaching its quota. Once it reaches the quota, etcd will reject new data.",
    "shrink the database with `sudo backstay defragment --compact`, or increase --quota-backend-bytes; if the "
    "database is still large, look for large values with `sudo backstay keys live --sizes`",
)
FRAGMENTED = FindingKind(
    "fragmented",
    Severity.WARNING,
    "Much of the database file is unused space, which still counts towards the quota.",
    "reclaim the unused space with `sudo backstay defragment`, which defragments one member at a time",
)
QUOTA_LARGE = FindingKind(
    "quota-large",
    Severity.NOTE,
    "The database quota exceeds 8 GiB, the maximum that the etcd documentation recommends. With a larger database, "
    "startup and recovery may take too long.",
    "set --quota-backend-bytes to 8 GiB or less, or measure how long a restart and a recovery take",
)
QUOTA_FORECAST = FindingKind(
    "quota-forecast",
    Severity.WARNING,
    "At its current growth rate, the database will reach its quota within two weeks. etcd will then reject new data.",
    "run `backstay keys BACKUP --sizes` on an old and a recent backup to see what is growing; then shrink the "
    "database with `sudo backstay defragment --compact`, or increase --quota-backend-bytes",
)
COMPACTION_STALLED = FindingKind(
    "compaction-stalled",
    Severity.WARNING,
    "etcd has not been compacted for a long time, so the database grows with every write. The API server normally "
    "compacts etcd every five minutes. Without Kubernetes, you need to set --auto-compaction-retention.",
    "check that an API server is running and can reach this etcd; to compact now, run `sudo backstay defragment --compact`",
)
ALARM_NOSPACE = FindingKind(
    "alarm-nospace",
    Severity.ERROR,
    "etcd is rejecting new data because the database reached its quota and the NOSPACE alarm is active. The alarm "
    "remains active until it is disarmed, even after space has been freed.",
    "run `sudo backstay doctor --fix` to compact and defragment the database and disarm the alarm",
)
ALARM_UNKNOWN = FindingKind(
    "alarm-unknown",
    Severity.WARNING,
    "etcd has raised an alarm that this version of backstay does not recognise.",
    "look up this alarm in the release notes for your etcd version",
)
KEY_LARGE = FindingKind(
    "key-large",
    Severity.WARNING,
    "A value in etcd is larger than 512 KiB. Large values slow down the requests that read them, including list "
    "requests. By default, etcd rejects writes larger than 1.5 MiB.",
    "inspect the value with `backstay get BACKUP KEY --show-secrets`, then split the object or store its data outside etcd",
)

ETCD_CRASHES = FindingKind(
    "etcd-crashes",
    Severity.WARNING,
    "etcd is currently up but is crashing repeatedly.",
    "if etcd is running out of memory, increase its memory limit or stop other processes. If the log shows a panic, "
    "upgrade to the latest patch release. Otherwise, find out what is killing the etcd process",
)
PROCESS_STARVED = FindingKind(
    "process-starved",
    Severity.WARNING,
    "A member's etcd process is being paused repeatedly or is starved of CPU time.",
    "check the member's host for busy processes, swapping and CPU limits; on a virtual machine, also check for VM "
    "snapshots and noisy neighbours",
)
SLOW_DISK = FindingKind(
    "slow-disk",
    Severity.WARNING,
    "A member's disk is too slow for etcd, causing slow responses and leader elections.",
    "move other workloads off this disk or give etcd a faster one; check `sudo dmesg` for signs of disk failure",
)
HEAVY_REQUESTS = FindingKind(
    "heavy-requests",
    Severity.WARNING,
    "Large requests are keeping a member busy and delaying other requests.",
    "identify the client that sends the large requests (on Kubernetes, check the API server audit log). Then change "
    "the client to poll less often, paginate or use a watch",
)
SLOW_NETWORK = FindingKind(
    "slow-network",
    Severity.WARNING,
    "The network between one member and the others is slow.",
    "check for a saturated or lossy link to the member's host. If the member is intentionally at a remote site, set "
    "--heartbeat-interval to the round-trip time and --election-timeout to ten times that value on all members",
)
ETCD_UNSTABLE = FindingKind(
    "etcd-unstable",
    Severity.WARNING,
    "etcd is accepting requests but is slow, unstable or close to a limit, and doctor could not determine why.",
    "start by investigating the items marked with ! in the doctor output",
)
RECENT_STALL = FindingKind(
    "recent-stall",
    Severity.NOTE,
    "etcd recently stalled, crashed or changed leader.",
    "no action is needed unless it happens again",
)
