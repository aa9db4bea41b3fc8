"""Find the control-plane files that have gone missing from this host since its last backup, and a backup that contains them."""

import contextlib
from collections.abc import Collection, Mapping

from backstay.backups.companions.paths import MANIFEST, UsableFile
from backstay.backups.companions.usable import is_usable, usable_files
from backstay.doctor.facts import Facts, MissingFile
from backstay.doctor.saved_backup import ReadBackups, SavedBackup
from backstay.formats.assessment import Answer
from backstay.host.control_plane import API_SERVER, ETCD
from backstay.host.discovery import HostFiles, InstallationKind
from backstay.host.discovery.installation import CONTROL_PLANE

_SELF_MANAGED = (InstallationKind.OPENSHIFT, InstallationKind.STATEFULSET)


def missing_files(facts: Facts, expected: Mapping[str, UsableFile]) -> tuple[MissingFile, ...]:
    """Return the `expected` files that the control plane needs but has lost: manifests that are missing or empty, and
    certificates and keys that are missing or contain no complete PEM block.

    Files that no component references are omitted, because an operator may have removed them intentionally (a CA
    private key, for example). k3s, RKE2 and OpenShift are skipped because they generate these files themselves.
    StatefulSets are also skipped.
    """
    if facts.discovery is None or facts.server is not None or facts.kind in _SELF_MANAGED or facts.unreadable:
        return ()
    files = HostFiles(facts.root)
    users = _settings_by_program(facts, files)
    found = []
    for path, file in expected.items():
        if not _is_lost(path, file, files):
            continue
        if file.kind != MANIFEST:
            programs = tuple(program for program, settings in users.items() if path in settings)
        elif file.identity in CONTROL_PLANE and not facts.discovery.pods_running(file.identity):
            programs = (file.identity,)
        else:
            programs = ()
        if programs:
            found.append(MissingFile(path=path, is_manifest=file.kind == MANIFEST, programs=programs))
    return tuple(sorted(found, key=lambda file: (not file.is_manifest, file.path)))


def backup_with(missing: Collection[MissingFile], read_backups: ReadBackups) -> SavedBackup | None:
    """Return this host's latest backup that contains all of the missing files, or None.

    If a backup's files cannot be listed because no private key is available, assume that it contains them, unless it
    was recorded as incomplete when it was taken.
    """
    if not missing:
        return None
    paths = {file.path for file in missing}
    with contextlib.closing(read_backups()) as backups:
        for backup in backups:
            if backup.files is None:
                has_files = backup.assessment.complete is not Answer.NO
            else:
                has_files = paths <= usable_files(backup.files).keys()
            if backup.is_own and has_files:
                return backup
    return None


def _is_lost(path: str, file: UsableFile, files: HostFiles) -> bool:
    """Check whether a control-plane file is missing or unusable. An invalid manifest is not treated as lost, because
    restoring it would discard an operator's edits.
    """
    try:
        content = files.read_bytes(path)
    except FileNotFoundError:
        return True
    except OSError, ValueError:
        return False
    if file.kind == MANIFEST:
        return not content.strip()
    return not is_usable(path, file.kind, content)


def _settings_by_program(facts: Facts, files: HostFiles) -> dict[str, str]:
    """Return the configuration text of each installed control-plane component, which contains the paths of the files
    that it uses.
    """
    assert facts.discovery is not None
    sources = {program: pod.path for program in CONTROL_PLANE for pod in facts.discovery.pods_running(program)}
    if facts.api_server is not None:
        sources[API_SERVER] = facts.api_server.manifest
    settings = {}
    for program, source in sources.items():
        with contextlib.suppress(OSError, ValueError):
            settings[program] = files.read(files.host_path(source))
    if facts.has_own_etcd and facts.installation is not None:
        settings[ETCD] = "\n".join(map(str, facts.installation.paths.values()))
    return settings
