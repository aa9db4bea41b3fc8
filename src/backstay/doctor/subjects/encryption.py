"""Detect a missing API server encryption key that is needed to decrypt values in etcd, and restore it from a backup."""

from collections.abc import Iterator, Sequence

from backstay.doctor import service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts, LostKeys
from backstay.doctor.repairs.steps import EncryptAgain, Repair, RestoreFile, Step
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.doctor.saved_backup import SavedBackup
from backstay.doctor.subjects.saved_files import fix_with_identity, with_identity
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, Command, suggest
from backstay.errors.unknown import Unknown
from backstay.findings.backup_contents import BACKUP_UNREADABLE, KEYS_CHANGED
from backstay.findings.doctor_control_plane import KEY_MISSING
from backstay.host.discovery import HostFiles
from backstay.kube.encryption.readability import ReadResult, ValueGroup
from backstay.sources import key_text
from backstay.text.plural import counted, enumerated

_MOST_NAMED = 4


@check("encryption", "whether the API server has the keys to decrypt the values in etcd")
def keys(facts: Facts) -> Iterator[Finding]:
    """Report the values that the API server cannot decrypt with its current configuration."""
    if isinstance(lost := facts.lost_keys, LostKeys):
        yield KEY_MISSING.at(lost.path or "API server", _evidence(lost))


def _evidence(lost: LostKeys) -> str:
    if lost.shadowed:
        return (
            f"two aescbc keys have the same name, so the API server cannot decrypt {counted(lost.shadowed, 'object')}"
        )
    if not lost.unreadable:
        return "the file is missing or empty"
    first = lost.unreadable[0]
    if not lost.path:
        reason = "the API server is started without --encryption-provider-config"
    elif lost.is_file_missing:
        reason = "the file is missing or empty"
    elif first.outcome is ReadResult.KEY_WRONG:
        reason = f"the {first.provider} key `{first.key_name}` was replaced by a different key with the same name"
    else:
        reason = f"the file does not contain the {first.provider} key `{first.key_name}`"
    return f"{_count(lost.unreadable)} cannot be decrypted because {reason}"


def _count(groups: Sequence[ValueGroup]) -> str:
    noun = "Secret" if all(group.resource == "secrets" for group in groups) else "object"
    return counted(sum(len(group.etcd_keys) for group in groups), noun)


def _summary(facts: Facts) -> str:
    lost = facts.lost_keys
    assert isinstance(lost, LostKeys)
    if lost.shadowed:
        return "The API server is using the wrong encryption key for some objects"
    summary = "An API server encryption key is missing or was overwritten"
    if lost.backup is None:
        return f"{summary}, and none of the configured repositories has a backup that contains it"
    if isinstance(lost.backup, Unknown):
        return summary
    if lost.backup.files is None:
        return f"{summary}. The last readable backup is {lost.backup}"
    exception = f", except for {_count(lost.still_unreadable)}" if lost.still_unreadable else ""
    return f"{summary}. Backup {lost.backup} contains the key{exception}"


@rule(
    Link.API_SERVER,
    KEY_MISSING.code,
    KEY_MISSING,
    role=lambda facts, proof: Role.CAUSE if facts.is_api_server_down else Role.RISK,
    summary=_summary,
    explains=(BACKUP_UNREADABLE, KEYS_CHANGED),
)
def key_missing(facts: Facts, proof: Finding) -> Advice:
    """Add the backed-up encryption key to the current keys. Restoring the whole backed-up file instead would make newer
    objects unreadable.
    """
    lost = facts.lost_keys
    assert isinstance(lost, LostKeys) and facts.api_server is not None
    file = HostFiles(facts.root).path(lost.path)
    encrypt_again = [EncryptAgain(file, lost.etcd_prefix)] if lost.has_same_names else []
    if lost.shadowed:
        return Repair(
            "re-encrypt the objects that the API server is trying to decrypt with the wrong key", (*encrypt_again,)
        )
    if lost.backup is None:
        return Decision(proof.remedy)
    if isinstance(lost.backup, Unknown):
        return lost.backup
    if not lost.path:
        return _restore_flag(lost.backup)
    if lost.backup.files is None:
        return fix_with_identity(KEY_MISSING.code)
    if lost.still_unreadable:
        return _find_other_key(lost.backup, lost.still_unreadable)
    what = (
        "restore the encryption keys from the backup"
        if lost.is_file_missing
        else "add the key from the backup alongside the current keys"
    )
    write = RestoreFile.of(what, file.resolve(), lost.text, 0o600)
    steps: tuple[Step, ...] = (write, service.restart_api_server(facts.api_server), *encrypt_again)
    return Repair(f"restore the encryption key from backup {lost.backup}", steps)


def _restore_flag(backup: SavedBackup) -> Decision:
    """Ask the operator to copy `--encryption-provider-config` from the backed-up manifest.

    This is not automated because the flag may also need a volume, and the backed-up manifest may be from an older
    release.
    """
    task = (
        "run the command below to extract the backed-up files to a new directory. In the extracted API server "
        "manifest or systemd unit, find the --encryption-provider-config flag and any volume that it needs. Copy "
        "them to the current manifest or unit, then run doctor again"
    )
    return Decision(task, _fetch_files(backup))


def _find_other_key(backup: SavedBackup, groups: Sequence[ValueGroup]) -> Decision:
    """Ask the operator to find an encryption key that is not in any backup.

    The usual automatic repair is not offered, because it restarts the API server, which may have the only copy of the
    key in memory.
    """
    etcd_keys = [key_text(key) for group in groups for key in group.etcd_keys]
    if len(etcd_keys) > _MOST_NAMED:
        etcd_keys[_MOST_NAMED - 1 :] = [counted(len(etcd_keys) - _MOST_NAMED + 1, "other object")]
    task = (
        "do not restart the API server, because its memory may hold the only copy of the encryption key for "
        f"{enumerated(etcd_keys)}. Copy that encryption key from another control-plane host. Alternatively, export "
        "these objects with kubectl and list their etcd keys under `given_up` in backstay.toml. Then run doctor "
        "again. The command below extracts the backed-up files to a new directory"
    )
    return Decision(task, _fetch_files(backup))


def _fetch_files(backup: SavedBackup) -> Command:
    fetch = suggest(OWN, "sudo backstay restore {} --at {} --companions saved-files/", backup.repository, backup.id)
    return with_identity(fetch) if backup.files is None else fetch
