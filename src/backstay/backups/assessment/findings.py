"""An `Assessment` in words."""

from backstay.errors.findings import Alert, Finding, Route, Severity, declare
from backstay.errors.suggest import advice
from backstay.formats.assessment import Answer, Assessment
from backstay.snapshot.stale_snapshot import SNAPSHOT_STALE
from backstay.text.plural import plural

_ASK_RUN = "run `backstay run --now` on the host that makes the backups: it makes a new one, or names what is missing"

BACKUP_UNREADABLE = declare(
    "backup-unreadable",
    Severity.WARNING,
    "An API server could not read all values of the backup with the EncryptionConfiguration that the backup has, or the backup "
    "has none. A running API server may still have the key in its memory. The last readable backup does not expire.",
    f"do not restart the API servers; {_ASK_RUN}",
    Route(is_urgent=True),
)
BACKUP_INCOMPLETE = declare(
    "backup-incomplete",
    Severity.WARNING,
    "The backup lacks a file that the control plane needs on a new machine.",
    _ASK_RUN,
    Route(explained_by=(Alert.PROMISES,)),
)
BACKUP_DIVERGED = declare(
    "backup-diverged",
    Severity.WARNING,
    "The last backup came from a member whose data has since been found to differ from that of other members. So the backup may "
    "have wrong values.",
    "run `sudo backstay doctor` on a host of etcd; when the members agree again, make a new backup with `backstay run --now`",
)
KEYS_CHANGED = declare(
    "keys-changed",
    Severity.WARNING,
    "The EncryptionConfiguration has changed since the last backup, so the archive may have values that no backup can decrypt.",
    "run `backstay run --now`, or wait for the next run, which makes a backup by itself",
)


def findings_of(assessment: Assessment, subject: str) -> tuple[Finding, ...]:
    """A warning for each failed check, without the details that only the backup's host has."""
    again = advice("run `sudo backstay doctor` on etcd's hosts; when etcd serves, run `backstay run --now`")
    findings = (
        SNAPSHOT_STALE.at(
            subject, "the backup may lack the newest writes: its member was cut off, or lagged", remedy=again
        ),
        BACKUP_UNREADABLE.at(subject, "the backup has values that its own keys do not decrypt"),
        BACKUP_INCOMPLETE.at(subject, "the backup lacks a file of the control plane"),
    )
    return tuple(finding for finding, answer in zip(findings, assessment, strict=True) if answer is Answer.NO)


def describe(assessment: Assessment, secrets: int = 0) -> str:
    """One sentence about what was found, without a full stop. `secrets` is the number of decrypted Secrets, if it is known."""
    if set(assessment) == {Answer.UNKNOWN}:
        return "its keys and certificates were not checked"
    current = {Answer.YES: "it was current", Answer.NO: "it may lack the newest writes"}
    readable = {
        Answer.YES: "its data is readable",
        Answer.NO: "it has values that do not decrypt",
        Answer.ELSEWHERE: "its values need a key that is kept elsewhere",
    }
    if secrets:
        readable[Answer.YES] = f"its {secrets} {plural(secrets, 'Secret decrypts', 'Secrets decrypt')}"
    complete = {
        Answer.YES: "its certificates and settings are stored",
        Answer.NO: "it lacks a file",
        Answer.ELSEWHERE: "Kubernetes' CA and service-account key are not in it",
    }
    *first, last = filter(None, map(dict.get, (current, readable, complete), assessment, strict=True))
    return ", ".join((*first, f"and {last}")) if first else last
