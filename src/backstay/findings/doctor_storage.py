"""Findings of `doctor` about etcd's disk, data and quota, and about stalls."""

from backstay.errors.findings import FindingKind, Severity

DATABASE_DAMAGED = FindingKind(
    "database-damaged",
    Severity.ERROR,
    "A database of etcd is damaged: etcd panics when it reads the file, or would serve wrong data.",
    "do not delete the data directory, because its write-ahead log may have the newest writes; `sudo backstay doctor` names the "
    "best source for a recovery: another member, this member's own files, or a backup",
)
LOG_EMPTY = FindingKind(
    "log-empty",
    Severity.ERROR,
    "etcd was interrupted at its first start, so its write-ahead log has no list of members. Now etcd ignores --initial-cluster, "
    "and never elects a leader. This member has never stored a key.",
    "move the subdirectory `member/` out of the data directory, and restart etcd. `sudo backstay doctor` says whether --fix can "
    "do that for you, or whether there is a backup to recover instead",
)
DATA_ELSEWHERE = FindingKind(
    "data-elsewhere",
    Severity.ERROR,
    "etcd is configured to use a data directory that is missing or nearly empty, but another directory on this host has data. "
    "Often somebody has moved the data without changing --data-dir, or has changed --data-dir without moving the data.",
    "check which directory has the data that you need. To switch to the other directory, write its path into --data-dir. In a "
    "static pod, also write that path into mountPath and hostPath of the data volume. Clients then see only the data of the "
    "other directory",
)
DATA_UNMOUNTED = FindingKind(
    "data-unmounted",
    Severity.ERROR,
    "etcd's data exists only inside its container, because the manifest mounts no directory of the host at --data-dir. If the "
    "container is deleted, this member loses all its data.",
    "first run `sudo backstay snapshot save FILE`. If there are other members, keep this container until they have a quorum "
    "without it. Then correct --data-dir or its volume mount in the manifest; etcd restarts "
    "without data. If most members still work, run `sudo backstay recover --join URL` with the client URL of one of them. If "
    "this is the only member, run `sudo backstay recover --from FILE --cluster-name MEMBER-NAME`",
)
DATA_REMOVED = FindingKind(
    "data-removed",
    Severity.ERROR,
    "etcd still runs, but a file that it needs was deleted, moved or replaced. At its next start, etcd will not find the data "
    "that it has now. If the directory `member/snap` or `member/wal` is gone too, etcd ends by itself within 30 seconds.",
    "do not stop or restart etcd yet. At once, run `sudo backstay snapshot save FILE`; if that fails, copy the database from "
    "/proc, where the finding names it. If the files were moved within their file system, move them back, and run doctor again. "
    "Otherwise, if the other members have a quorum, run `sudo backstay recover --join URL --cluster-name MEMBER-NAME` with the "
    "client URL of one of them. If this is the only member, stop its clients, and save or copy once more, to keep their last "
    "writes. Then run `sudo backstay recover --from FILE --cluster-name MEMBER-NAME`; a copy needs --skip-hash-check",
)
LOG_ELSEWHERE = FindingKind(
    "log-elsewhere",
    Severity.ERROR,
    "etcd does not answer clients, because it is configured to use an old write-ahead log. The newest log of this member is in "
    "another directory.",
    "in etcd's settings, set --wal-dir to the directory that has the newest log; do not restore a backup, because "
    "nothing is lost",
)

MOUNT_SILENT = FindingKind(
    "mount-silent",
    Severity.WARNING,
    "The server of a mounted file system, such as NFS, does not answer. doctor has not looked for backups or data there.",
    "start the server of this file system, or repair the network to it; then run doctor again, before you restore anything",
)
MOUNT_BLOCKS = FindingKind(
    "mount-blocks",
    Severity.ERROR,
    "doctor cannot finish its checks, because it waits for a mounted file system whose server does not answer. If etcd's data or "
    "settings are on this file system, etcd may hang too.",
    "start the server of this file system, or repair the network to it; then run doctor again. Until then, do not restore a "
    "backup: etcd's data may be intact",
)
CHECKS_UNFINISHED = FindingKind(
    "checks-unfinished",
    Severity.WARNING,
    "doctor could not finish its checks in time, so it does not know whether something is broken. The host may be overloaded, "
    "or a disk may not answer.",
    "run doctor again before you change anything",
)
DISK_FULL = FindingKind(
    "disk-full",
    Severity.ERROR,
    "The disk with etcd's data is full, so etcd stops. The file that etcd was writing may be damaged.",
    "make room on this file system: for example, move old backups to another disk, or remove container images that you can "
    "download again. Do not delete any file of etcd, not even an old .wal file. Then start etcd; if etcd does not start, run "
    "`sudo backstay doctor` again",
)
DISK_LOW = FindingKind(
    "disk-low",
    Severity.WARNING,
    "The disk with etcd's data is nearly full, or fills quickly. When it is full, etcd stops.",
    "make room on this file system, or enlarge it",
)
DISK_READ_ONLY = FindingKind(
    "disk-read-only",
    Severity.ERROR,
    "etcd cannot write, because the file system with its data is mounted read-only. Often the kernel has done that after a disk "
    "error.",
    "look for the disk error with `sudo dmesg`; if the disk is failing, repair or replace it; if not, mount the file system "
    "for writing again; then run `sudo backstay doctor` again",
)
DISK_FAILING = FindingKind(
    "disk-failing",
    Severity.ERROR,
    "The kernel cannot read a file of etcd, because the disk is failing or its file system is damaged.",
    "look for the error with `sudo dmesg`; replace a failing disk, or unmount a damaged file system and repair it; then run "
    "`sudo backstay doctor` again, because data may be missing",
)
INODES_GONE = FindingKind(
    "inodes-gone",
    Severity.ERROR,
    "The file system with etcd's data has no free inodes, so etcd cannot create a file and stops, even if there is free space.",
    "delete small files that nobody needs. To count the files in each directory, run `sudo du --inodes -x -d 3 DIR`, where DIR is "
    "the mount point",
)
INODES_LOW = FindingKind(
    "inodes-low",
    Severity.WARNING,
    "The file system with etcd's data has few free inodes. Without free inodes, etcd cannot create a file and stops, "
    "even if there is free space.",
    "delete small files that nobody needs. To count the files in each directory, run `sudo du --inodes -x -d 3 DIR`, where DIR is "
    "the mount point",
)
BACKUP_DISK_LOW = FindingKind(
    "backup-disk-low",
    Severity.WARNING,
    "The disk with the backups has space for fewer than two more backups, so the next backups may fail.",
    "make room on this disk, or keep fewer backups. If `snapshot rotate` makes the backups, shorten its --keep, as in `backstay "
    "snapshot rotate DIR --keep 14d`. That command needs space for one more backup, because it saves before it deletes. By "
    "default, it deletes only backups from its own earlier runs, and keeps the newest three",
)
FILE_SYSTEM_UNSUITABLE = FindingKind(
    "file-system-unsuitable",
    Severity.ERROR,
    "etcd cannot work on the file system with its data, because file locking, syncing or memory mapping fails there. This can "
    "happen on network file systems, and on directories that a virtual machine shares with its host.",
    "do not restore a backup: the data is still there. Stop etcd, and copy its data directory to a local disk with ext4 or XFS. "
    "If etcd is a static pod, write the new path into the hostPath of its data volume; otherwise write it into --data-dir",
)
SPACE_REFUSED = FindingKind(
    "space-refused",
    Severity.ERROR,
    "The file system with etcd's data has free space, but etcd cannot use it: a disk quota is used up, or btrfs has no space "
    "for its metadata.",
    "raise the disk quota, or balance btrfs so that it has unallocated space; then start etcd",
)
WRITE_FORBIDDEN = FindingKind(
    "write-forbidden",
    Severity.ERROR,
    "etcd cannot write to its data directory, because a setting of its unit or container makes this directory read-only.",
    "in a unit with ProtectSystem=, add ReadWritePaths= with the data directory; in a container, mount the data directory without "
    "`ro` or `readOnly: true`",
)
OTHER_DISK = FindingKind(
    "other-disk",
    Severity.ERROR,
    "The wrong disk is mounted at etcd's data directory: instead of etcd's data, doctor has found an operating system there. "
    "After a reboot, a device name in /etc/fstab, such as /dev/sdb, may belong to another disk.",
    "unmount the wrong disk, and change nothing on it. Find etcd's disk with `lsblk -f`, name it by its UUID in /etc/fstab, and "
    "mount it",
)
DISK_UNMOUNTED = FindingKind(
    "disk-unmounted",
    Severity.ERROR,
    "The disk with etcd's data is not mounted, although /etc/fstab names it. etcd finds an empty directory, and may create a new, "
    "empty cluster.",
    "stop etcd, mount the disk, then start etcd; do not restore a backup unless the data on that disk is lost",
)
LOG_DIRECTORY_MOUNTED = FindingKind(
    "log-directory-mounted",
    Severity.ERROR,
    "etcd cannot create its write-ahead log, because the directory in --wal-dir is a mount point, or because the directory "
    "above it is not writable.",
    "set --wal-dir to a subdirectory of a directory in which etcd may write. For example, if a disk is mounted at /wal, use "
    "--wal-dir=/wal/log",
)
SYNC_SLOW = FindingKind(
    "sync-slow",
    Severity.WARNING,
    "The disk is too slow for etcd: more than 1 in 100 small writes takes over 10 ms to reach the disk. Slow writes can cause "
    "timeouts and new elections.",
    "put etcd's data on a disk that no other program uses, preferably an SSD whose write cache survives a power cut",
)
SYNC_CRITICAL = FindingKind(
    "sync-critical",
    Severity.ERROR,
    "The disk is far too slow for etcd: some small writes take 100 ms or longer, so the members can lose their leader.",
    "look for a failing or overloaded disk (`sudo dmesg`, `iostat -x 1`); put etcd's data on a disk that no other "
    "program uses",
)
MODE_TOO_OPEN = FindingKind(
    "mode-too-open",
    Severity.WARNING,
    "Other users of this host can read or change etcd's data or private keys.",
    "run `sudo backstay doctor --fix`, which limits access to the owner (mode 0700 for directories, 0600 for files)",
)
MODE_REFUSED = FindingKind(
    "mode-refused",
    Severity.ERROR,
    "This release of etcd does not start, because other users of this host can read its data directory (`exist without "
    "desired file permission`).",
    "give the data directory the mode 0700, then start etcd; `sudo backstay doctor --fix` does both",
)
CLOSED_TO_ETCD = FindingKind(
    "closed-to-etcd",
    Severity.ERROR,
    "etcd has no permission to open a file that it needs. Often root has restored the data, and etcd runs as another user.",
    "make etcd's user the owner of the data and of the private keys, as `sudo backstay doctor --fix` does; if the owners are "
    "right, check the modes of the file and of its parent directories, and the rules of SELinux or AppArmor",
)

QUOTA_EXCEEDED = FindingKind(
    "quota-exceeded",
    Severity.ERROR,
    "The database has reached its quota: etcd refuses new data until somebody frees space and disarms the alarm NOSPACE.",
    "run `sudo backstay doctor --fix`, which compacts and defragments the database, then disarms the alarm; if the database "
    "stays large, look for large values with `sudo backstay keys live --sizes`",
)
QUOTA_LOW = FindingKind(
    "quota-low",
    Severity.WARNING,
    "The database is close to its quota. When it reaches the quota, etcd refuses new data.",
    "shrink the database with `sudo backstay defragment --compact`, or raise etcd's --quota-backend-bytes; if the database stays "
    "large, look for large values with `sudo backstay keys live --sizes`",
)
FRAGMENTED = FindingKind(
    "fragmented",
    Severity.WARNING,
    "Much of the database file is empty, and the empty space counts towards the quota too.",
    "free the empty space with `sudo backstay defragment`, which defragments one member after the other",
)
QUOTA_LARGE = FindingKind(
    "quota-large",
    Severity.NOTE,
    "The quota of the database is above 8 GiB, the highest value that etcd's documentation recommends. With a larger "
    "database, starts and recoveries can take too long.",
    "set --quota-backend-bytes to 8 GiB or less, or test how long a restart and a recovery take",
)
QUOTA_FORECAST = FindingKind(
    "quota-forecast",
    Severity.WARNING,
    "If the database keeps growing at its present rate, it will reach its quota within two weeks. Then etcd refuses new data.",
    "run `backstay keys BACKUP --sizes` on an old and a new backup to see what grows; then shrink the database with `sudo backstay "
    "defragment --compact`, or raise etcd's --quota-backend-bytes",
)
COMPACTION_STALLED = FindingKind(
    "compaction-stalled",
    Severity.WARNING,
    "Nobody has compacted etcd for a long time, so the database grows with every write. Normally, the API server "
    "compacts etcd every five minutes. Without Kubernetes, etcd needs --auto-compaction-retention.",
    "check that an API server runs and reaches this etcd; to compact now, run `sudo backstay defragment --compact`",
)
ALARM_NOSPACE = FindingKind(
    "alarm-nospace",
    Severity.ERROR,
    "etcd refuses new data, because its database has reached the quota and the alarm NOSPACE is active. The alarm stays "
    "active until somebody disarms it, even if there is free space again.",
    "run `sudo backstay doctor --fix`, which compacts and defragments the database, then disarms the alarm",
)
ALARM_UNKNOWN = FindingKind(
    "alarm-unknown",
    Severity.WARNING,
    "etcd has raised an alarm that this release of backstay does not know.",
    "search the release notes of your etcd release for this alarm",
)
KEY_LARGE = FindingKind(
    "key-large",
    Severity.WARNING,
    "A value in etcd is larger than 512 KiB. Such a value slows down the requests that read it, including lists. By default, etcd "
    "refuses writes of more than 1.5 MiB.",
    "look at the value with `backstay get BACKUP KEY --show-secrets`; then split the object, or store its "
    "data outside etcd",
)

ETCD_CRASHES = FindingKind(
    "etcd-crashes",
    Severity.WARNING,
    "etcd serves now, but crashes again and again.",
    "if it lacks memory, raise its limit, or stop other programs; after a panic, upgrade to the newest patch release; "
    "otherwise find out what kills it",
)
PROCESS_STARVED = FindingKind(
    "process-starved",
    Severity.WARNING,
    "The process of a member is paused again and again, or gets too little processor time.",
    "look for busy programs, swapping and a CPU limit on its host; on a virtual machine, also for snapshots and busy neighbours",
)
SLOW_DISK = FindingKind(
    "slow-disk",
    Severity.WARNING,
    "The disk of a member is too slow for etcd, which causes slow answers and elections.",
    "move other programs' files off this disk, or give etcd a faster one; `sudo dmesg` shows whether it is failing",
)
HEAVY_REQUESTS = FindingKind(
    "heavy-requests",
    Severity.WARNING,
    "Large requests keep a member busy, so that other requests wait.",
    "find the client that sends them (under Kubernetes, in the API server's audit log); let it ask less often, read in pages, "
    "or watch",
)
SLOW_NETWORK = FindingKind(
    "slow-network",
    Severity.WARNING,
    "The network between one member and the others is slow.",
    "look for a full or lossy link to its host; if it is far away on purpose, set --heartbeat-interval to the round trip, and "
    "--election-timeout to ten times that, on all members",
)
ETCD_UNSTABLE = FindingKind(
    "etcd-unstable",
    Severity.WARNING,
    "etcd serves, but is slow, unstable or near a limit, and doctor does not know why.",
    "begin with the facts that doctor marks with !",
)
RECENT_STALL = FindingKind(
    "recent-stall",
    Severity.NOTE,
    "etcd has stalled, crashed or changed its leader a short while ago.",
    "nothing to do, unless it happens again",
)
