"""Convert a backup `Assessment` to findings and human-readable text."""

from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import BACKUP_INCOMPLETE, BACKUP_UNREADABLE, SNAPSHOT_STALE
from backstay.formats.assessment import Answer, Assessment
from backstay.text.plural import enumerated, plural


def findings_of(assessment: Assessment, subject: str) -> tuple[Finding, ...]:
    """Return a warning for each failed check. The warnings are generic because the details are stored only on the host
    that took the backup.
    """
    again = advice("run `sudo backstay doctor` on the etcd hosts, then run `backstay run --now` once etcd is healthy")
    findings = (
        SNAPSHOT_STALE.at(
            subject,
            "the backup may be missing recent writes because the member was partitioned or lagging",
            remedy=again,
        ),
        BACKUP_UNREADABLE.at(
            subject, "the backup contains values that cannot be decrypted with the stored encryption keys"
        ),
        BACKUP_INCOMPLETE.at(subject, "the backup is missing a control-plane file"),
    )
    return tuple(finding for finding, answer in zip(findings, assessment, strict=True) if answer is Answer.NO)


def describe(assessment: Assessment, secrets: int = 0) -> str:
    """Describe the assessment as a short phrase, such as "verified; includes certificates and configuration". `secrets`
    is the number of decrypted Secrets, if known.
    """
    if set(assessment) == {Answer.UNKNOWN}:
        return "keys and certificates not checked"
    current = {Answer.YES: "current at backup time", Answer.NO: "may be missing recent writes"}
    decrypted = f" ({secrets} {plural(secrets, 'Secret', 'Secrets')} decrypted)" if secrets else ""
    readable = {
        Answer.YES: f"readable{decrypted}",
        Answer.NO: "contains values that cannot be decrypted",
        Answer.ELSEWHERE: "requires an externally stored encryption key",
    }
    complete = {
        Answer.YES: "includes certificates and configuration",
        Answer.NO: "is missing a required file",
        Answer.ELSEWHERE: "does not include the Kubernetes CA and service account signing key",
    }
    is_current, is_readable, is_complete = assessment
    checks = ((readable, is_readable), (current, is_current), (complete, is_complete))
    qualities = enumerated(texts[answer] for texts, answer in checks[:2] if answer is Answer.YES)
    if is_readable is Answer.YES and is_current is Answer.YES:
        qualities = f"verified{decrypted}"
    passed = "; ".join(filter(None, (qualities, complete[Answer.YES] if is_complete is Answer.YES else "")))
    caveats = enumerated(texts[answer] for texts, answer in checks if answer in texts and answer is not Answer.YES)
    return ", but ".join(filter(None, (passed, caveats)))
