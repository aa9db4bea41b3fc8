"""Assess a backup while it is being taken. Problems are reported as findings rather than errors, because an imperfect
backup is better than none.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from backstay.backups.assessment.last_report import AssessmentReport, read_newest_report, read_report
from backstay.backups.companions.paths import ENCRYPTION, MANIFEST, PKI, TOKEN, has_cluster_keys, has_encryption_keys
from backstay.errors.findings import Finding, Severity
from backstay.formats.assessment import Answer, Assessment
from backstay.runtime.clock import SystemClock
lazy from backstay.backups.assessment.findings import findings_of
lazy from backstay.backups.assessment.lost_files import find_lost, lost_findings
lazy from backstay.backups.assessment.readable import Readable, check_readable
lazy from backstay.backups.companions.gaps import gaps
lazy from backstay.backups.companions.usable import usable_files
lazy from backstay.backups.create.live_snapshot import BackupSource
lazy from backstay.backups.create.settings import BackupSettings
lazy from backstay.findings.backup_contents import COMPANIONS_NOT_CONFIGURED
lazy from backstay.repository.points.companions import CompanionFile, CompanionSet
lazy from backstay.snapshot.opened import OpenedStore
lazy from backstay.snapshot.restore.source_check import find_kubernetes_prefix

# Aliases keep dataclass annotations from triggering the lazy imports.
type _CompanionSet = CompanionSet

_KEYS = (ENCRYPTION, TOKEN, PKI)


class Assessed(NamedTuple):
    """The result of checking a backup, together with the control-plane files to store in it. The checks assume that the
    backup includes these files.
    """

    companions: _CompanionSet | None
    assessment: Assessment
    report: AssessmentReport


def assess(source: BackupSource, store: OpenedStore, settings: BackupSettings) -> Assessed:
    """Read the control-plane files and assess the backup of `store`. The result is cached so that all destinations can
    share it.

    The trial backup of `run --test` has no control-plane files, so it does not share this result.
    """
    return source.computing.once(
        (assess, settings.cluster, *settings.companions), lambda: _assess(source, store, settings)
    )


def _assess(source: BackupSource, store: OpenedStore, settings: BackupSettings) -> Assessed:
    current = source.current
    companions, left_out = settings.read_companions()
    files = () if companions is None else companions.files
    lacking = [finding for finding in left_out if finding.subject not in settings.given_up]
    report = _compare_files(files, read_newest_report(settings.report_file), settings)
    if report.lost:
        lacking += lost_findings(report, settings, reported={finding.subject for finding in lacking})
    readable, complete = Readable(Answer.UNKNOWN), Answer.UNKNOWN
    # For a snapshot file on its own, the location of its encryption keys is unknown.
    if current is not Answer.UNKNOWN or files:
        readable = check_readable(store, files, settings)
        is_incomplete = any(finding.severity > Severity.NOTE for finding in lacking)
        complete = Answer.NO if is_incomplete else _check_cluster_keys(store, companions)
    if complete is Answer.YES and any(finding.severity > Severity.NOTE for finding in lacking_files(settings)):
        complete = Answer.UNKNOWN  # backstay.toml omits required files, which `status` reports separately.
    findings = (
        *findings_of(Assessment(current=current), settings.cluster),
        *source.differences,
        *readable.findings,
        *lacking,
    )
    report = report._replace(findings=findings, secrets=readable.secrets, member=source.described.get("member", ""))
    return Assessed(companions, Assessment(current, readable.answer, complete), report)


def lacking_files(settings: BackupSettings) -> list[Finding]:
    """Return findings for the control-plane files that a backup from this host would be missing, except for omissions
    that the operator has acknowledged.
    """
    if not settings.endpoints:
        return []
    found = gaps(settings.root, settings.endpoints, settings.cacert, settings.companions)
    accepted = (COMPANIONS_NOT_CONFIGURED.code,) if settings.keys_elsewhere else ()
    return [finding for finding in found if finding.code not in accepted and finding.subject not in settings.given_up]


def changed_keys(settings: BackupSettings, kinds: Sequence[str]) -> list[str]:
    """Return the paths of the key files that are new or have changed since this host's last backup."""
    report = read_report(settings.report_file) if settings.report_file else None
    if report is None or (companions := settings.read_companions()[0]) is None:
        return []
    return [path for path, sha256 in _hashes(companions.files, kinds).items() if report.key_files.get(path) != sha256]


def has_better_files(settings: BackupSettings) -> bool:
    """Check whether a new backup may have better control-plane files than this host's last backup. This is the case if
    a key file is new or has changed, a static pod manifest is new, or a file is no longer reported as lost.
    """
    last = read_report(settings.report_file) if settings.report_file else None
    if last is None or (companions := settings.read_companions()[0]) is None:
        return False
    new = _compare_files(companions.files, last, settings)
    has_new_key = not new.key_files.items() <= last.key_files.items()
    has_new_file = bool(last.expected) and not new.expected.keys() <= last.expected.keys()
    return has_new_key or has_new_file or not last.lost.keys() <= new.lost.keys()


def lacks_manifest(settings: BackupSettings) -> bool:
    """Check whether a static pod manifest is missing now or was missing during this host's last backup."""
    last = read_newest_report(settings.report_file)
    if last is None or all(file.kind != MANIFEST for file in last.expected.values()):
        return False
    companions, _ = settings.read_companions()
    new = _compare_files(companions.files if companions else (), last, settings)
    return any(last.expected[path].kind == MANIFEST for path in (*last.lost, *new.lost))


def _compare_files(
    files: Sequence[CompanionFile], previous: AssessmentReport | None, settings: BackupSettings
) -> AssessmentReport:
    """Build the file section of the assessment report by comparing `files` with the previous report."""
    if not settings.companions:
        return AssessmentReport(findings=(), secrets=0, key_files={})
    expected = usable_files(files)
    lost = {}
    if previous is not None:
        lost = find_lost(previous, expected, settings, SystemClock().now())
        expected |= {path: previous.expected[path] for path in lost}
    return AssessmentReport(findings=(), secrets=0, key_files=_hashes(files, _KEYS), expected=expected, lost=lost)


def _hashes(files: Iterable[CompanionFile], kinds: Sequence[str]) -> dict[str, str]:
    """Return the kind and SHA-256 of each key file, by path. The kind is included because it can change even if the
    contents do not: a file is reclassified when a command-line flag starts referring to it.
    """
    keys = (file.listed for file in files if file.listed.kind in kinds or has_encryption_keys("", file.content))
    return {key.path: f"{key.kind} {key.sha256}" for key in keys}


def _check_cluster_keys(store: OpenedStore, companions: CompanionSet | None) -> Answer:
    if companions is not None and has_cluster_keys(file.listed.path for file in companions.files):
        return Answer.YES
    if find_kubernetes_prefix(store.pages()):
        return Answer.ELSEWHERE
    return Answer.UNKNOWN if companions is None else Answer.YES
