"""An `Assessment` in words."""

from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import BACKUP_INCOMPLETE, BACKUP_UNREADABLE, SNAPSHOT_STALE
from backstay.formats.assessment import Answer, Assessment
from backstay.text.plural import plural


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
