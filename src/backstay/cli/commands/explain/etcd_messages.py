"""Finds the explanation of a pasted message, for `backstay explain "context deadline exceeded"`.

The messages with which etcd refuses to start are in doctor's table of signatures. This module adds those that doctor never reads
in a log: the messages of clients, of tools and of Kubernetes. People paste whole log lines, JSON with escapes, or half a line. So
quotes and escapes are ignored, and a part of a message is enough. The first match counts, so causes come before timeouts.
"""

from typing import NamedTuple

from backstay.doctor import signatures
from backstay.doctor.rules import RULES
from backstay.doctor.signatures import Signature
from backstay.doctor.subjects import stalls
from backstay.doctor.vitals.log_events import PHRASES, EventKind, heavy_key
from backstay.findings.doctor_storage import CLOSED_TO_ETCD, HEAVY_REQUESTS, SLOW_DISK
from backstay.text.phrases import normalized, says


class Message(NamedTuple):
    """A message. `says` has its words without quotes; `...` matches any text."""

    says: tuple[str, ...]
    means: str
    proof: str
    fix: str
    page: str


MESSAGES: tuple[Message, ...] = (
    Message(
        ("not a member of the etcd cluster",),
        "A k3s or RKE2 server has a new address, and etcd's list of members has the old one.",
        "backstay doctor",
        "write the new address into the list: `backstay doctor --fix`",
        "server-address-old",
    ),
    Message(
        ("invalid padding on input", "no matching prefix found"),
        "The API server cannot decrypt a stored object, because its EncryptionConfiguration no longer contains the key.",
        "sudo backstay doctor",
        "do not restart the API server; restore the key from a backup with the command that `doctor` prints",
        "encryption-key-missing",
    ),
    Message(
        ("mirror pod ... already exists", "etcd.yaml ... no effect", "manifest ... no effect"),
        "A second file in the manifest directory describes the same pod, and the kubelet runs that one.",
        "ls -A /etc/kubernetes/manifests",
        "move the copy out of the directory",
        "manifest-copy",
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
        "etcd's tool refuses a restore: the file is damaged or not a snapshot, or a failed restore has left its directory "
        "behind.",
        "backstay snapshot verify FILE",
        "use another copy of the backup, or restore into a new directory",
        "restore-refused",
    ),
    Message(
        ("corrupt cluster", "alarm:corrupt", "checkinitialhashkv failed"),
        "The members do not have the same data.",
        "backstay ctl endpoint hashkv --cluster -w table",
        "first save a snapshot of each member; then replace the one that differs",
        "members-diverged",
    ),
    Message(
        ("certificate has expired", "expired certificate", "not yet valid"),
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
        ),
        "The client and the server do not trust each other's certificates, or the client sent none.",
        "backstay pki show /etc/kubernetes/pki",
        "use certificates of one authority on both sides, and give the client its certificate",
        "certificate-wrong",
    ),
    Message(
        ("rpc not supported for learner",),
        "This member is a learner: it copies the data, and refuses writes and normal reads.",
        "backstay ctl member list -w table",
        "promote it once it has caught up",
        "learner-waits",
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
        ("failed to commit tx",),
        "The disk of etcd is full, which can damage the database.",
        "df /var/lib/etcd; backstay doctor",
        "free space, then verify the database with `backstay snapshot verify`",
        "disk-full",
    ),
    Message(
        (
            "invalid page",
            "panic: page",
            "page type",
            "page expected to be",
            "freelist",
            "member directory is missing",
            "raft log corrupted",
            "file truncated",
            "multiple references",
        ),
        "Pages of the database are damaged, often after a full disk.",
        "backstay snapshot verify /var/lib/etcd",
        "`backstay recover`, which adds the writes in etcd's log to the newest backup",
        "database-damaged",
    ),
    Message(
        PHRASES[EventKind.SLOW_SYNC],
        SLOW_DISK.meaning,
        "sudo backstay doctor",
        SLOW_DISK.remedy,
        "slow-disk",
    ),
    Message(
        (*PHRASES[EventKind.LATE_HEARTBEAT], "server is likely overloaded"),
        "The leader was held up: by its disk, or because its process was paused or got no processor.",
        "sudo backstay doctor",
        "if it happens often, remove the cause that doctor names",
        "unknown",
    ),
    Message(
        (*PHRASES[EventKind.SLOW_REQUEST], "waiting for ReadIndex response", "timed out waiting for read index"),
        "A request had to wait: for a disk, a processor, the network, or heavy requests. This message does not say which.",
        "sudo backstay doctor",
        "if it happens often, remove the cause that doctor names",
        "unknown",
    ),
    Message(
        (*PHRASES[EventKind.ELECTION], "leader changed"),
        "The cluster has a new leader. That is normal after a restart; otherwise the old leader has stalled or was cut off.",
        "sudo backstay doctor",
        "if it happens often, remove the cause that doctor names",
        "unknown",
    ),
    Message(
        (
            "no leader",
            "lost leader",
            "previous leader failure",
            "failed to publish local member",
            "not enough started members",
            "unhealthy cluster",
            "lost the tcp streaming connection",
        ),
        "Not enough members run for a majority, or they do not reach each other.",
        "backstay ctl endpoint status --cluster -w table",
        "start the other members; if they are lost for good, create a new cluster from the remaining data with "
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
        ("you must be logged in to the server", "is forbidden: user ... kubernetes-admin"),
        "The API server runs, but refuses the administrator.",
        "sudo backstay doctor",
        "renew the certificate in admin.conf, or bring its binding back",
        "locked-out",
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

_LEAST_CELLS, _LONG_CELLS = 7, 12
"""A part of a message is recognised if it has at least 7 characters and contains a space, or if it has at least 12 characters."""


def find_message(text: str) -> Message | None:
    """The message in a pasted text, or None. A meaning that depends on the host counts only if there is no general one."""
    pasted = normalized(text)
    if signatures.is_harmless(pasted):
        return None
    if says(PHRASES[EventKind.SLOW_REQUEST], pasted) and heavy_key(text):
        kind = HEAVY_REQUESTS
        return Message((), kind.meaning, "sudo backstay doctor", kind.remedy, stalls.heavy_requests.cause)
    rows = sorted(signatures.ALL, key=lambda row: not row.is_general)
    # `permission denied` is more often about the person than about etcd.
    sure = (row for row in rows if row.proves is not CLOSED_TO_ETCD)
    known = [
        *(_message(row) for row in sure if not row.beside or says(row.beside, pasted)),
        *MESSAGES,
        *map(_message, rows),
    ]
    whole = (message for message in known if says(message.says, pasted))
    cut = (message for message in known if any(_is_cut(words.lower(), pasted) for words in message.says))
    return next(whole, None) or next(cut, None)


def _message(row: Signature) -> Message:
    cause = next(rule.cause for rule in RULES if row.proves in rule.proven_by and not rule.needs)
    return Message(row.says, row.proves.meaning, "sudo backstay doctor", row.remedy or row.proves.remedy, cause)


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
