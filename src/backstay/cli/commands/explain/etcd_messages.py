"""Looks up the explanation for a pasted error message, as in `backstay explain "context deadline exceeded"`.

etcd's startup errors are listed in doctor's table of log signatures. This module adds messages from clients, tools and
Kubernetes, which doctor does not encounter in logs. Users may paste a whole log line, escaped JSON or a fragment, so
matching ignores quotes and escapes and accepts partial messages. The first match wins, so specific causes are listed
before generic timeouts.
"""

from typing import NamedTuple

from backstay.doctor import signatures
from backstay.doctor.rules import RULES
from backstay.doctor.signatures import Signature
from backstay.doctor.subjects import stalls
from backstay.doctor.vitals.log_events import PHRASES, EventKind, heavy_key
from backstay.findings.doctor_storage import CLOSED_TO_ETCD, HEAVY_REQUESTS, SLOW_DISK
from backstay.text.phrases import contains_phrase, normalized


class Message(NamedTuple):
    """A known error message and its explanation. The phrases to match are written without quotes, and `...` in a phrase
    matches any text.
    """

    phrases: tuple[str, ...]
    means: str
    proof: str
    fix: str
    page: str


MESSAGES: tuple[Message, ...] = (
    Message(
        ("not a member of the etcd cluster",),
        "The address of a k3s or RKE2 server has changed, but the etcd member list still contains the old one.",
        "backstay doctor",
        "update the address in the member list with `backstay doctor --fix`",
        "server-address-old",
    ),
    Message(
        ("invalid padding on input", "no matching prefix found"),
        "The API server cannot decrypt a stored object because its EncryptionConfiguration no longer contains the key.",
        "sudo backstay doctor",
        "do not restart the API server; restore the encryption key from a backup using the command that `doctor` prints",
        "encryption-key-missing",
    ),
    Message(
        ("mirror pod ... already exists", "etcd.yaml ... no effect", "manifest ... no effect"),
        "Two files in the manifest directory define the same pod, and the kubelet is using the wrong one.",
        "ls -A /etc/kubernetes/manifests",
        "move the duplicate out of the manifest directory",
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
        "The etcd restore tool failed. Possible causes are a corrupt file, a file that is not a snapshot, or a "
        "target directory left over from a failed restore.",
        "backstay snapshot verify FILE",
        "use a different copy of the backup, or restore into a new directory",
        "restore-refused",
    ),
    Message(
        ("corrupt cluster", "alarm:corrupt", "checkinitialhashkv failed"),
        "The members have inconsistent data.",
        "backstay ctl endpoint hashkv --cluster -w table",
        "save a snapshot of each member, then replace the member that differs",
        "members-diverged",
    ),
    Message(
        ("certificate has expired", "expired certificate", "not yet valid"),
        "A certificate has expired, or a system clock is wrong.",
        "backstay pki show /etc/kubernetes/pki",
        "renew the certificate with the same CA, then restart any components that load it only at startup",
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
        "The client and server do not trust each other's certificates, or the client did not present one.",
        "backstay pki show /etc/kubernetes/pki",
        "use certificates from the same CA on both sides, and configure the client with its certificate",
        "certificate-wrong",
    ),
    Message(
        ("rpc not supported for learner",),
        "This member is a learner: it replicates data but rejects writes and linearizable reads.",
        "backstay ctl member list -w table",
        "promote the learner once it has caught up",
        "learner-waits",
    ),
    Message(
        ("received signal; shutting down",),
        "etcd was stopped externally: by the kubelet (for example after a failed probe), by systemd or by an operator.",
        "backstay doctor",
        "check the journal of the kubelet or the etcd unit around that time",
        "ended-from-outside",
    ),
    Message(
        ("database space exceeded", "alarm:nospace", "nospace"),
        "The database has reached its quota; reads and deletes still work, but other writes are rejected.",
        "backstay ctl alarm list",
        "compact, defragment and disarm the alarm, in that order, with `backstay doctor --fix`",
        "quota-exceeded",
    ),
    Message(
        ("failed to commit tx",),
        "The etcd disk is full, which can corrupt the database.",
        "df /var/lib/etcd; backstay doctor",
        "free up disk space, then verify the database with `backstay snapshot verify`",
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
        "Database pages are corrupt, often as a result of a full disk.",
        "backstay snapshot verify /var/lib/etcd",
        "run `backstay recover`, which replays the writes in the WAL on top of the latest backup",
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
        "The leader was delayed because its disk was slow, or because its process was paused or starved of CPU time.",
        "sudo backstay doctor",
        "if this happens often, fix the cause that doctor reports",
        "unknown",
    ),
    Message(
        (*PHRASES[EventKind.SLOW_REQUEST], "waiting for ReadIndex response", "timed out waiting for read index"),
        "A request was delayed by the disk, CPU, network or other expensive requests. The message does not identify "
        "the cause.",
        "sudo backstay doctor",
        "if this happens often, fix the cause that doctor reports",
        "unknown",
    ),
    Message(
        (*PHRASES[EventKind.ELECTION], "leader changed"),
        "The cluster has elected a new leader. This is normal after a restart; otherwise, the previous leader "
        "stalled or was disconnected.",
        "sudo backstay doctor",
        "if this happens often, fix the cause that doctor reports",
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
        "Too few members are running to form a quorum, or they cannot reach each other.",
        "backstay ctl endpoint status --cluster -w table",
        "start the other members; if they are permanently lost, create a new cluster from the remaining data with "
        "`backstay recover`",
        "quorum-lost",
    ),
    Message(
        ("readyz check failed", "[-]etcd failed"),
        "The API server is running but cannot use etcd.",
        "backstay doctor --only api-server-address,certificates,processes",
        "check that --etcd-servers uses the etcd client port: 2379 is for clients and 2380 is for peers",
        "api-server-not-ready",
    ),
    Message(
        ("connection refused", "connection to the server ... was refused"),
        "Nothing is listening at this address.",
        "backstay doctor",
        "check the etcd manifest or unit and start etcd",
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
        "This message has many possible causes, including the wrong URL scheme, the wrong port, a missing "
        "certificate and loss of quorum.",
        "backstay doctor",
        "check, in this order, that the URL uses https, that the port and the three certificate files are correct, "
        "and that the cluster has quorum",
        "deadline-exceeded",
    ),
    Message(
        ("permission denied", "authentication failed", "invalid auth"),
        "etcd or the operating system rejected your credentials.",
        "sudo backstay doctor",
        "use sudo, or specify the correct credential files",
        "no-access",
    ),
    Message(
        ("you must be logged in to the server", "is forbidden: user ... kubernetes-admin"),
        "The API server is running but denies access to the administrator.",
        "sudo backstay doctor",
        "renew the certificate in admin.conf, or recreate its ClusterRoleBinding",
        "locked-out",
    ),
    Message(
        ("no resources found", "namespaces ... not found"),
        "If a cluster is healthy but empty after a restore, etcd is not using the restored data directory.",
        "backstay doctor",
        "fix hostPath in the etcd manifest; no data has been lost",
        "wrong-directory",
    ),
    Message(
        ("completed successfully", "backup ... completed", "backup ... success"),
        "A job can report success without producing a backup, because a shell pipeline returns the exit status of "
        "its last command.",
        "backstay snapshot verify /backup/NEWEST.db",
        "save and verify the new backup before deleting old ones",
        "backup-job-green",
    ),
)

_LEAST_CELLS, _LONG_CELLS = 7, 12
"""The minimum overlap, in characters, for a truncated message to match a known message: 7 if the overlapping text
contains a space, and 12 otherwise.
"""


def find_message(text: str) -> Message | None:
    """Return the known message that matches the pasted text, or None. General explanations normally outrank host-specific ones."""
    pasted = normalized(text)
    if signatures.is_harmless(pasted):
        return None
    if contains_phrase(PHRASES[EventKind.SLOW_REQUEST], pasted) and heavy_key(text):
        kind = HEAVY_REQUESTS
        return Message((), kind.meaning, "sudo backstay doctor", kind.remedy, stalls.heavy_requests.cause)
    rows = sorted(signatures.ALL, key=lambda row: not row.is_general)
    # A pasted `permission denied` usually refers to the user's permissions rather than etcd's, so match that signature
    # last.
    sure = (row for row in rows if row.proves is not CLOSED_TO_ETCD)
    known = [
        *(_message(row) for row in sure if not row.beside or contains_phrase(row.beside, pasted)),
        *MESSAGES,
        *map(_message, rows),
    ]
    whole = (message for message in known if contains_phrase(message.phrases, pasted))
    cut = (message for message in known if any(_is_cut(words.lower(), pasted) for words in message.phrases))
    return next(whole, None) or next(cut, None)


def _message(row: Signature) -> Message:
    cause = next(rule.cause for rule in RULES if row.proves in rule.proven_by and not rule.needs)
    return Message(row.phrases, row.proves.meaning, "sudo backstay doctor", row.remedy or row.proves.remedy, cause)


def _is_cut(words: str, message: str) -> bool:
    """Check whether `message` contains a truncated form of the phrase `words`: it either ends with the start of the
    phrase or starts with the end of the phrase. The overlap must be long enough to be distinctive.
    """
    first, last = words.split(" ... ")[0], words.split(" ... ")[-1]
    begins = (first[:length] for length in range(_LEAST_CELLS, len(first)))
    ends = (last[-length:] for length in range(_LEAST_CELLS, len(last)))
    return any(_is_distinctive(prefix) and message.endswith(prefix) for prefix in begins) or any(
        _is_distinctive(suffix) and message.startswith(suffix) for suffix in ends
    )


def _is_distinctive(part: str) -> bool:
    return " " in part.strip() or len(part) >= _LONG_CELLS
