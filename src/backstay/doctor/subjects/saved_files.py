"""Detect manifests, certificates and keys that are missing from this host, and restore them from a backup."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from backstay.backups.companions.paths import MANIFEST
from backstay.backups.companions.places import keys_of
from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts, MissingFile
from backstay.doctor.repairs.steps import Repair, RestartPod, RestoreFile, Step
from backstay.doctor.rule import Advice, Decision, Rule, check
from backstay.doctor.saved_backup import SavedBackup
from backstay.doctor.subjects import installation, kubelet, tls
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, Command, fragment, suggest
from backstay.errors.unknown import Unknown, known
from backstay.findings.doctor_control_plane import API_SERVER_MANIFEST_MISSING, FILES_MISSING, MANIFEST_MISSING
from backstay.findings.doctor_host import CERTIFICATE_UNREADABLE, NO_INSTALLATION, NOTHING_STARTS_ETCD
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.control_plane import API_SERVER, ETCD
from backstay.host.discovery import HostFiles, etcd_flags
from backstay.host.discovery.pod_manifest import read_pod
from backstay.host.discovery.urls import ADVERTISED, urls_of
from backstay.recover.host.new_host import is_new
from backstay.recover.host.pki_change import has_other_keys
from backstay.repository.points.companions import CompanionFile
from backstay.text.plural import counted, enumerated
from backstay.verdict.state import FIRST_REVISION

_MOST_NAMED = 4
_IDENTITY = Command(" --identity operator.key")
_WHERE_IS_THE_KEY = "replace operator.key with the path of your private key or recovery kit"


@check("saved-files", "control-plane files that have gone missing since the last backup")
def saved_files(facts: Facts) -> Iterator[Finding]:
    """Report control-plane files that are missing from this host but exist in a backup. If no backup contains the
    files, the other checks report the problem instead.
    """
    if missing := _missing(facts):
        names = [file.path if len(missing) == 1 else Path(file.path).name for file in missing]
        if len(names) > _MOST_NAMED:
            names[_MOST_NAMED - 1 :] = [counted(len(names) - _MOST_NAMED + 1, "other file")]
        evidence = f"{enumerated(names)} {'is' if len(missing) == 1 else 'are'} missing"
        found = FILES_MISSING.at("this host", evidence)
        yield found if _role(facts, found) is Role.CAUSE else replace(found, severity=Severity.WARNING)


def _missing(facts: Facts) -> list[MissingFile]:
    """Return the missing files that should be restored from a backup.

    Files are not restored if that would start the API server against an empty etcd, because the nodes would then stop
    their pods. The list is also empty if a manifest was only moved or a recovery is unfinished, because other rules
    handle those cases.
    """
    if facts.backup_with_files is None or facts.open_recovery:
        return []
    if facts.moved_manifest is not None and _lacks_manifest_of(ETCD, facts):
        return []
    if facts.moved_api_manifest is not None and _lacks_manifest_of(API_SERVER, facts):
        return []
    is_etcd_empty = facts.serves and facts.revision == FIRST_REVISION
    if is_etcd_empty and any(API_SERVER in file.programs for file in facts.missing_files):
        return []
    return list(facts.missing_files)


def _lacks_manifest_of(program: str, facts: Facts) -> bool:
    return any(file.is_manifest and program in file.programs for file in facts.missing_files)


def _role(facts: Facts, proof: Finding) -> Role:
    """Decide whether missing files are the cause of an outage or only a risk. They are the cause only if etcd or the
    API server is down, or a certificate is unusable.

    Otherwise, API requests still succeed: running processes keep the files in memory, and requests do not depend on the
    controllers.
    """
    programs = {program for file in facts.missing_files for program in file.programs}
    stops_api_server = API_SERVER in programs and (facts.api_server is None or facts.is_api_server_down)
    has_broken_certificate = any(found.problem or found.key_problem for found in facts.certificates)
    is_cause = (ETCD in programs and not facts.serves) or (stops_api_server and facts.serves) or has_broken_certificate
    return Role.CAUSE if is_cause else Role.RISK


def _summary(facts: Facts) -> str:
    summary = "Required control-plane files are missing from this host"
    if isinstance(facts.backup_with_files, SavedBackup):
        summary += f". Backup {facts.backup_with_files} contains them"
    if _has_no_control_plane(facts) and (stores := known(facts.other_stores)):
        summary += f", and the etcd data is still in {stores[0].directory}"
    return summary


def _has_no_control_plane(facts: Facts) -> bool:
    return facts.discovery is not None and is_new(facts.discovery)


def _cause(facts: Facts) -> str:
    if _has_no_control_plane(facts):
        return installation.nothing_starts_etcd.cause
    if any(file.is_manifest for file in facts.missing_files):
        return kubelet.manifest_missing.cause
    return tls.wrong.cause


def _advise(facts: Facts, proof: Finding) -> Advice:
    """Restore the missing files, leaving etcd's data and membership unchanged.

    If the whole control plane is missing, suggest `recover` instead, unless this member still has data and can rejoin
    the other members.
    """
    backup = facts.backup_with_files
    assert backup is not None
    if isinstance(backup, Unknown):
        return backup
    members = sorted({member.name for member in facts.remembered_members} - facts.former_members)
    can_rejoin = len(members) > 1 and bool(known(facts.other_stores))
    if _has_no_control_plane(facts) and not can_rejoin:
        recover = suggest(OWN, "sudo backstay recover")
        return with_identity(recover) if backup.files is None else recover
    if backup.files is None:
        return fix_with_identity(_cause(facts))
    if (pair := next(_mismatched_pairs(backup, facts), None)) is not None:
        return Decision(
            f"{pair[0]} cannot be restored from the backup because it does not match the newer {pair[1]}. Issue a new "
            "certificate and private key, for example with `kubeadm certs renew`. If all control-plane hosts use the "
            "same file, you can copy it from another host instead"
        )
    try:
        restored = list(_restore_steps(backup, facts))
    except ValueError:  # The manifest is in a format in which etcd's flags cannot be edited.
        return suggest(OWN, "sudo backstay recover")
    return Repair(f"restore the missing files from backup {backup}", (*restored, *_restart_steps(facts)))


def _mismatched_pairs(backup: SavedBackup, facts: Facts) -> Iterator[tuple[str, str]]:
    """Find the certificates and private keys that would not match after the missing files are restored.

    For each mismatch, yield the path of the file to be restored and the path of the key or certificate that is still on
    the host.
    """
    saved = {file.listed.path: file.content for file in backup.files or ()}
    missing = {file.path for file in facts.missing_files}
    pairs = [(path, key) for path in saved for key in keys_of(path) if key in saved and key != path]
    for lost, kept in (*pairs, *((key, path) for path, key in pairs)):
        if lost in missing and kept not in missing:
            with contextlib.suppress(OSError, ValueError):
                present = HostFiles(facts.root).read_bytes(kept)
                if present != saved[kept] and has_other_keys(saved[lost], present):
                    yield lost, kept


def with_identity(command: Command) -> Command:
    """Add `--identity` to `command`, for a backup that the host cannot decrypt by itself."""
    return fragment("{}{}", command, _IDENTITY, note=_WHERE_IS_THE_KEY)


def fix_with_identity(cause: str) -> Command:
    """Return the `doctor --fix` command for `cause`, with an `--identity` option for the operator's private key."""
    return with_identity(suggest(OWN, "sudo backstay doctor --fix --cause {}", cause))


def _restore_steps(backup: SavedBackup, facts: Facts) -> Iterator[Step]:
    """Yield the steps that restore the missing files.

    Manifests are restored last, because the kubelet starts a pod as soon as its manifest appears. Files that a missing
    manifest refers to, such as a kubeconfig, are also restored.
    """
    assert backup.files is not None
    host = HostFiles(facts.root)
    missing = {file.path for file in facts.missing_files}
    manifests = [file for file in backup.files if file.listed.path in missing and file.listed.kind == MANIFEST]
    for file in backup.files:
        path = file.listed.path
        if file.listed.kind == MANIFEST or file.listed.link:
            continue
        is_wanted = _has_no_control_plane(facts) or any(path.encode() in manifest.content for manifest in manifests)
        if path in missing or (is_wanted and not os.path.lexists(host.path(path))):
            yield RestoreFile.of_saved(file, host)
    for manifest in manifests:
        yield RestoreFile.of_saved(_guarded(manifest, host), host)


def _guarded(manifest: CompanionFile, host: HostFiles) -> CompanionFile:
    """Make a static pod manifest safe to restore. If it is etcd's manifest and the WAL is missing too, modify it so
    that etcd does not create a new, empty cluster. Otherwise, return it unchanged.
    """
    text = manifest.content.decode()
    pod = read_pod(text)
    if ETCD not in pod.programs:
        return manifest
    container = pod.container_of(ETCD)
    flags = etcd_flags.of_words(container.arguments_of(ETCD) or ())
    wal = container.on_host(flags.get("wal-dir") or f"{flags.get('data-dir', '')}/member/wal")
    if wal is not None and host.names(wal, "*.wal"):
        return manifest
    guarded = guarded_manifest(text, flags.get("name", "default"), urls_of(flags, ADVERTISED))
    return replace(manifest, content=guarded.encode())


def _restart_steps(facts: Facts) -> Iterator[Step]:
    """Yield restart steps for the affected components that are down. Running components still have the files in memory."""
    host = HostFiles(facts.root)
    for file in facts.missing_files:
        if file.is_manifest and file.programs[0] in (ETCD, API_SERVER):
            yield RestartPod(file.programs[0], host.path(file.path), is_changed=True)
    programs = {program for file in facts.missing_files if not file.is_manifest for program in file.programs}
    if ETCD in programs and not facts.etcd_processes and facts.installation and not _lacks_manifest_of(ETCD, facts):
        yield from service.restart_steps(facts, facts.installation, ())
    if API_SERVER in programs and facts.api_server is not None and facts.is_api_server_down:
        yield service.restart_api_server(facts.api_server)


def _rule_for(cause: str) -> Rule:
    return Rule(
        Link.PROCESS,
        cause,
        (FILES_MISSING,),
        _advise,
        role=_role,
        summary=_summary,
        when=lambda facts: _cause(facts) == cause,
        explains=(
            *(NOTHING_STARTS_ETCD, NO_INSTALLATION),
            *(MANIFEST_MISSING, API_SERVER_MANIFEST_MISSING, CERTIFICATE_UNREADABLE),
        ),
    )


control_plane_missing = _rule_for(installation.nothing_starts_etcd.cause)
manifest_missing = _rule_for(kubelet.manifest_missing.cause)
certificate_missing = _rule_for(tls.wrong.cause)
