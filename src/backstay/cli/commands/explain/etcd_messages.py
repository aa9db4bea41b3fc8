"""Messages of etcd and Kubernetes, each with a command that proves the cause, the remedy, and its page in the guide.

`backstay explain "context deadline exceeded"` searches this table. `page` is the name of a page in docs/guide/failures/.

People paste whole log lines, JSON with escapes, or half a line. So quotes and escapes are ignored, a message can be anywhere in
the text, and the text may contain only a part of the message. The first match counts, so messages about a cause come before
messages about a timeout.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import NamedTuple


class Message(NamedTuple):
    """A message. `says` has its words without quotes; `...` matches any text."""

    says: tuple[str, ...]
    means: str
    proof: str
    fix: str
    page: str


MESSAGES: tuple[Message, ...] = (
    Message(
        ("cluster id mismatch", "has already been bootstrapped"),
        "A member with an empty directory starts under an old name, or there are two clusters.",
        "backstay ctl endpoint status --cluster -w table",
        "stop the second cluster; remove the dead member, then add it again",
        "two-clusters",
    ),
    Message(
        ("this server is a not a member of the etcd cluster",),
        "A k3s or RKE2 server has a new address, and etcd's list of members has the old one.",
        "backstay doctor",
        "write the new address into the list: `backstay ctl member update ID --peer-urls URL`",
        "server-address-old",
    ),
    Message(
        ("member has been permanently removed",),
        "The cluster continues without this member: it was removed, or the cluster was recovered while this host "
        "was down.",
        "backstay doctor",
        "let this host join again with `backstay recover --join URL`",
        "member-removed",
    ),
    Message(
        ("mirror pod ... already exists", "etcd.yaml ... no effect", "manifest ... no effect"),
        "A second file in the manifest directory describes the same pod, and the kubelet runs that one.",
        "ls -A /etc/kubernetes/manifests",
        "move the copy out of the directory",
        "manifest-copy",
    ),
    Message(
        ("member unknown",),
        "The directory was restored by the tools of an older release than the server's.",
        "backstay doctor",
        "restore again with the etcdutl of the server's release, or with `backstay snapshot restore`",
        "restore-refused",
    ),
    Message(
        (
            "expected sha256",
            "snapshot missing hash",
            "missing hash but",
            "data-dir ... not empty",
            "not empty or could not be read",
            "data-dir ... exists",
        ),
        "etcd's tool refuses a restore: the file is damaged or not a snapshot, or a failed restore has left its "
        "directory.",
        "backstay snapshot verify FILE",
        "take another copy; name a new directory",
        "restore-refused",
    ),
    Message(
        ("version ... is not supported",),
        "The backup comes from a newer release of etcd than the server.",
        "backstay snapshot status FILE",
        "use a newer etcd, or `backstay snapshot restore`, whose directories work with every release",
        "restore-refused",
    ),
    Message(
        ("failed to recover v3 backend", "failed to find database snapshot file", "snapshot file doesnt exist"),
        "The database is older than the log beside it, after a power cut or because somebody restored an older file.",
        "backstay snapshot verify /var/lib/etcd",
        "`backstay recover --from` the newest backup that verifies",
        "database-behind",
    ),
    Message(
        ("corrupt cluster", "alarm:corrupt", "found data inconsistency", "checkinitialhashkv failed"),
        "The members do not have the same data.",
        "backstay ctl endpoint hashkv --cluster -w table",
        "first save a snapshot of each member; then replace the one that differs",
        "members-diverged",
    ),
    Message(
        ("x509 ... expired", "certificate has expired", "expired certificate", "not yet valid"),
        "A certificate has expired, or a clock is wrong.",
        "backstay pki show /etc/kubernetes/pki",
        "renew it with the same authority, then restart the programs that read it only at their start",
        "certificate-expired",
    ),
    Message(
        (
            "x509:",
            "unknown authority",
            "unknown certificate",
            "bad certificate",
            "certificate required",
            "certificate verify failed",
            "private key does not match",
        ),
        "The client and the server do not trust each other's certificates, or the client sent none.",
        "backstay pki show /etc/kubernetes/pki",
        "use certificates of one authority on both sides, and give the client its certificate",
        "certificate-wrong",
    ),
    Message(
        ("rpc not supported for learner",),
        "This member is a learner: it copies the data and answers no reads or writes.",
        "backstay ctl member list -w table",
        "promote it once it has caught up",
        "learner-waits",
    ),
    Message(
        ("flocked by another process",),
        "Another process has locked the database, and etcd waits for it.",
        "backstay doctor",
        "end the process that holds the lock",
        "database-locked",
    ),
    Message(
        ("tocommit ... is out of range",),
        "The log of this member is shorter than the cluster expects: its disk was emptied, or restored to an older "
        "state.",
        "backstay doctor",
        "let this host join again with `backstay recover --join URL`",
        "data-apart",
    ),
    Message(
        (
            "flag provided but not defined",
            "invalid value",
            "expected ip in url",
            "conflicting environment variable",
            "error converting yaml",
            "cannot assign requested address",
            "couldnt find local name",
        ),
        "etcd refuses one of its settings: a flag, a variable, or a line of its file.",
        "backstay doctor",
        "correct the setting that `doctor` names",
        "settings-wrong",
    ),
    Message(
        (
            "disallowed custom content in v2store",
            "unmarshal should never fail",
            "invalid downgrade",
            "too many learner members",
        ),
        "This release of etcd cannot start on the data of another release.",
        "backstay doctor",
        "start the release that ran before, or rebuild the data with `backstay recover --from DIR`",
        "wrong-release",
    ),
    Message(
        ("received signal; shutting down",),
        "Another program ended etcd: a probe that failed, the kubelet, systemd, or a person.",
        "backstay doctor",
        "read the journal of the kubelet or of the unit at that time",
        "ended-from-outside",
    ),
    Message(
        ("database space exceeded", "alarm:nospace", "nospace"),
        "The database has reached its quota; reads and deletions work, other writes do not.",
        "backstay ctl alarm list",
        "compact, defragment, disarm, in this order: `backstay doctor --fix`",
        "quota-exceeded",
    ),
    Message(
        ("no space left on device", "failed to commit tx"),
        "The disk of etcd is full, which can damage the database.",
        "df /var/lib/etcd; backstay doctor",
        "free space, then verify the database with `backstay snapshot verify`",
        "disk-full",
    ),
    Message(
        ("structure needs cleaning", "bad message", "input/output error"),
        "The kernel cannot read etcd's files, because the disk fails or its file system is damaged.",
        "sudo dmesg",
        "stop etcd, then repair the file system with fsck, or replace the disk",
        "disk-failing",
    ),
    Message(
        ("read-only file system",),
        "The file system with etcd's data is mounted read-only. Usually the kernel has done that after a disk error.",
        "findmnt -T /var/lib/etcd; sudo dmesg",
        "repair or replace the disk, mount it for writing, then verify the database with `backstay snapshot verify`",
        "disk-read-only",
    ),
    Message(
        (
            "invalid page",
            "panic: page",
            "page type",
            "page expected to be",
            "freelist",
            "invalid database",
            "crc mismatch",
            "max entry size limit exceeded",
            "member directory is missing",
            "raft log corrupted",
            "file truncated",
            "multiple references",
        ),
        "Pages of the database are damaged, often after a full disk.",
        "backstay snapshot verify /var/lib/etcd",
        "`backstay recover --from` the newest backup that verifies",
        "database-damaged",
    ),
    Message(
        ("address already in use",),
        "Another program listens on etcd's port.",
        "ss -ltnp",
        "stop that program",
        "port-taken",
    ),
    Message(
        (
            "apply request took too long",
            "slow fdatasync",
            "failed to send out heartbeat",
            "wal: sync duration",
            "server is likely overloaded",
        ),
        "The disk of etcd is too slow, which causes elections and slow answers.",
        "backstay doctor --probe",
        "give etcd a separate disk",
        "slow-disk",
    ),
    Message(
        (
            "no leader",
            "leader changed",
            "lost leader",
            "previous leader failure",
            "failed to publish local member",
            "not enough started members",
            "unhealthy cluster",
            "lost the tcp streaming connection",
        ),
        "Not enough members run for a majority, or they do not reach each other.",
        "backstay ctl endpoint status --cluster -w table",
        "start the other members; if they are lost for good, found a new cluster from the remaining data with "
        "`backstay recover`",
        "quorum-lost",
    ),
    Message(
        ("readyz check failed", "[-]etcd failed"),
        "The API server runs, but cannot use etcd.",
        "backstay doctor --only api-server-address,certificates,processes",
        "compare --etcd-servers with etcd's port: 2379 is for clients, 2380 for members",
        "api-server-not-ready",
    ),
    Message(
        ("connection refused", "connection to the server ... was refused"),
        "No program listens at this address.",
        "backstay doctor",
        "start etcd: check its manifest or its unit",
        "etcd-not-running",
    ),
    Message(
        (
            "deadline exceeded",
            "deadlineexceeded",
            "request timed out",
            "first record does not look like a tls handshake",
            "http response to https client",
        ),
        "This message has many causes: a wrong scheme, a wrong port, a missing certificate, or no quorum.",
        "backstay doctor",
        "check in this order: https, the port, the three certificate files, the quorum",
        "deadline-exceeded",
    ),
    Message(
        ("permission denied", "authentication failed", "invalid auth"),
        "etcd or the operating system refuses your credentials.",
        "sudo backstay doctor",
        "use sudo, or name the right files",
        "no-access",
    ),
    Message(
        ("no resources found", "namespaces ... not found"),
        "If a cluster is healthy but empty after a restore, etcd uses another directory than the restored one.",
        "backstay doctor",
        "correct hostPath in etcd's manifest; nothing is lost",
        "wrong-directory",
    ),
    Message(
        ("completed successfully", "backup ... completed", "backup ... success"),
        "A job can report success without a backup, because a pipe has the exit status of its last command.",
        "backstay snapshot verify /backup/NEWEST.db",
        "save, verify, and only then delete old backups",
        "backup-job-green",
    ),
)

_QUOTES = re.compile(r"""\\[nt]|[\\"'`´“”‘’«»]""")
_LEAST_CELLS, _LONG_CELLS = 7, 12
"""A part of a message is recognised if it has at least 7 characters and contains a space, or if it has at least 12 characters."""


def find_message(text: str) -> Message | None:
    """The message in a pasted text, or None."""
    message = " ".join(_QUOTES.sub(lambda found: " " if found[0][1:] else "", text).lower().split())
    whole = (
        explanation for explanation in MESSAGES if any(_pattern(words).search(message) for words in explanation.says)
    )
    return next(whole, None) or next(
        (explanation for explanation in MESSAGES if any(_is_cut(words, message) for words in explanation.says)), None
    )


@lru_cache
def _pattern(words: str) -> re.Pattern[str]:
    return re.compile(".*".join(map(re.escape, words.split(" ... "))))


def _is_cut(words: str, message: str) -> bool:
    """Whether `message` ends with the beginning of `words`, or begins with the end of `words`."""
    first, last = words.split(" ... ")[0], words.split(" ... ")[-1]
    begins = (first[:length] for length in range(_LEAST_CELLS, len(first)))
    ends = (last[-length:] for length in range(_LEAST_CELLS, len(last)))
    return any(_is_telling(prefix) and message.endswith(prefix) for prefix in begins) or any(
        _is_telling(suffix) and message.startswith(suffix) for suffix in ends
    )


def _is_telling(part: str) -> bool:
    return " " in part.strip() or len(part) >= _LONG_CELLS
