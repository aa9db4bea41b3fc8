"""Judges a backup while it is made. Every result is only a finding, because a poor backup is better than none."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from backstay import errors
from backstay.backups.assessment.findings import BACKUP_UNREADABLE, findings_of
from backstay.backups.assessment.last_report import AssessmentReport, read_report
from backstay.backups.companions.paths import ENCRYPTION, OTHER, PKI, TOKEN, has_cluster_keys
from backstay.backups.create.settings import BackupSettings
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.formats.assessment import Answer, Assessment
from backstay.repository.points.companions import CompanionFile, CompanionSet
from backstay.sources.key_text import key_text
from backstay.text.encoding import decode_text
from backstay.text.plural import counted

if TYPE_CHECKING:  # `status` asks only for the changed keys
    from backstay.backups.create.live_snapshot import BackupSource
    from backstay.kube.encryption.readability import Readability, ValueGroup
    from backstay.snapshot.opened import OpenedStore

_KEYS = (ENCRYPTION, TOKEN, PKI)
_MOST_NAMED = 5


class Assessed(NamedTuple):
    """The companions to store, and the result for a backup with them."""

    companions: CompanionSet | None
    assessment: Assessment
    report: AssessmentReport


class _Readable(NamedTuple):
    answer: Answer
    findings: tuple[Finding, ...] = ()
    secrets: int = 0


def assess(source: BackupSource, store: OpenedStore, settings: BackupSettings) -> Assessed:
    """Read the companions, and judge the backup of `store`. All copies of one source share the result."""
    return source.computing.once(assess, lambda: _assess(source.current, store, settings))


def _assess(current: Answer, store: OpenedStore, settings: BackupSettings) -> Assessed:
    companions, left_out = settings.read_companions()
    files = () if companions is None else companions.files
    lacking = [finding for finding in left_out if finding.subject not in settings.given_up]
    readable, complete = _Readable(Answer.UNKNOWN), Answer.UNKNOWN
    if current is not Answer.UNKNOWN or files:  # of a file alone, nobody knows where its keys are
        readable = _check_readable(store, files, settings)
        complete = Answer.NO if lacking else _check_cluster_keys(store, companions)
    if complete is Answer.YES and any(finding.severity > Severity.NOTE for finding in lacking_files(settings)):
        complete = Answer.UNKNOWN  # backstay.toml leaves files out, which `status` reports
    findings = (*findings_of(Assessment(current=current), settings.cluster), *readable.findings, *lacking)
    report = AssessmentReport(findings=findings, secrets=readable.secrets, key_files=_hashes(files, _KEYS))
    return Assessed(companions, Assessment(current, readable.answer, complete), report)


def lacking_files(settings: BackupSettings) -> list[Finding]:
    """The files of this host that a backup would lack, unless a person has accepted that."""
    if not settings.endpoints:
        return []
    from backstay.backups.companions.gaps import COMPANIONS_NOT_CONFIGURED, gaps

    found = gaps(settings.root, settings.endpoints, settings.cacert, settings.companions)
    accepted = (COMPANIONS_NOT_CONFIGURED.code,) if settings.keys_elsewhere else ()
    return [finding for finding in found if finding.code not in accepted and finding.subject not in settings.given_up]


def changed_keys(settings: BackupSettings, kinds: Sequence[str] = _KEYS) -> list[str]:
    """The paths of the keys that this host's last backup does not have as they are now."""
    report = read_report(settings.report_file) if settings.report_file else None
    if report is None or (companions := settings.read_companions()[0]) is None:
        return []
    return [path for path, sha256 in _hashes(companions.files, kinds).items() if report.key_files.get(path) != sha256]


def _hashes(files: Iterable[CompanionFile], kinds: Sequence[str]) -> dict[str, str]:
    return {file.listed.path: file.listed.sha256 for file in files if _kind_of(file) in kinds}


def _kind_of(file: CompanionFile) -> str:
    """On a host with only etcd, no flag names the copy of the EncryptionConfiguration that a person has put there."""
    is_copy = file.listed.kind == OTHER and b"EncryptionConfig" in file.content and b"providers" in file.content
    return ENCRYPTION if is_copy else file.listed.kind


def _check_cluster_keys(store: OpenedStore, companions: CompanionSet | None) -> Answer:
    from backstay.snapshot.restore.source_check import find_kubernetes_prefix

    if companions is not None and has_cluster_keys(file.listed.path for file in companions.files):
        return Answer.YES
    if find_kubernetes_prefix(store.pages()):
        return Answer.ELSEWHERE
    return Answer.UNKNOWN if companions is None else Answer.YES


def _check_readable(store: OpenedStore, files: Iterable[CompanionFile], settings: BackupSettings) -> _Readable:
    """The file that the API server names decides: a new machine starts with it, and not with a copy beside it."""
    configurations = [file for file in files if _kind_of(file) == ENCRYPTION and not file.listed.link]
    named = [file for file in configurations if file.listed.kind == ENCRYPTION]
    results = [_decrypt_with(file, store, settings) for file in named or configurations]
    return min(results, key=lambda result: len(result.findings)) if results else _decrypt_with(None, store, settings)


def _decrypt_with(file: CompanionFile | None, store: OpenedStore, settings: BackupSettings) -> _Readable:
    from backstay.kube.encryption.readability import check_store

    if file is None:
        return _judge(check_store(store, None), "", settings)
    from backstay.kube.encryption.configuration import read_configuration

    path = file.listed.path
    try:
        decryption = read_configuration(decode_text(file.content), path)
    except (errors.EncryptionConfigInvalid, UnicodeError) as problem:
        result = _judge(check_store(store, None), path, settings)
        return result._replace(findings=tuple(replace(found, evidence=str(problem)) for found in result.findings))
    return _judge(check_store(store, decryption), path, settings)


def _judge(found: Readability, path: str, settings: BackupSettings) -> _Readable:
    """`path` is that of the EncryptionConfiguration; empty if the backup has none."""
    failed = found.unreadable
    if not path:
        failed = tuple(group for group in failed if not (settings.keys_elsewhere or group.provider == "kms"))
    if lost := list(_not_given_up(failed, settings.given_up)):
        return _Readable(Answer.NO, (_unreadable_finding(lost, path, settings),))
    is_elsewhere = found.unknown or failed != found.unreadable
    return _Readable(Answer.ELSEWHERE if is_elsewhere else Answer.YES, secrets=found.readable.get("secrets", 0))


def _not_given_up(groups: Iterable[ValueGroup], given_up: Sequence[str]) -> Iterator[tuple[str, ValueGroup]]:
    for group in groups:
        yield from ((key, group) for key in map(key_text, group.etcd_keys) if key not in given_up)


def _unreadable_finding(lost: Sequence[tuple[str, ValueGroup]], path: str, settings: BackupSettings) -> Finding:
    _, first = lost[0]
    values = counted(len(lost), "Secret" if all(group.resource == "secrets" for _, group in lost) else "value")
    section = f"[clusters.{settings.cluster}]"
    if not path:
        remedy = advice(
            "copy the API server's EncryptionConfiguration to this host, and add its path to `companions`, or to "
            "--with-companions. If you keep it elsewhere, write `keys_elsewhere = true` below {} in backstay.toml. "
            "Then run `backstay run --now`",
            section,
        )
        return BACKUP_UNREADABLE.at(settings.cluster, f"the backup has no key for {values}", remedy=remedy)
    given_up = json.dumps([*settings.given_up, *(key for key, _ in lost[:_MOST_NAMED])], ensure_ascii=False)
    remedy = advice(
        "do not restart the API servers, which may still have the key. Put it back into {}, and run `backstay run --now`. "
        "The last readable backup is kept, and has the earlier file. To give values up, list them below {} in "
        "backstay.toml: given_up = {}",
        path,
        section,
        given_up,
    )
    key = f" with the key `{first.key_name}`" if first.key_name else ""
    evidence = f"a new machine could not read {values}{key}: {first.outcome.value}"
    return BACKUP_UNREADABLE.at(settings.cluster, evidence, remedy=remedy)
