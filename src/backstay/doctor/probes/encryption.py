"""Check whether the API server's EncryptionConfiguration can decrypt the values in etcd, and search the backups for
missing keys.
"""

import contextlib
import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial

from backstay import errors
from backstay.backups.assessment.last_report import AssessmentReport
from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.backups.companions.paths import ENCRYPTION, encryption_configurations
from backstay.doctor.facts import Facts, LostKeys
from backstay.doctor.saved_backup import ReadBackups, SavedBackup
from backstay.errors.unknown import Unknown
from backstay.etcd.client import Client
from backstay.findings.backup_contents import BACKUP_UNREADABLE
from backstay.formats.assessment import Answer
from backstay.host.discovery import HostFiles
from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.decryption import Decryption, label_of
from backstay.kube.encryption.encrypted_values import EncryptedValue, encrypted_values
from backstay.kube.encryption.key_list import keys_of, with_key
from backstay.kube.encryption.missing_keys import FindUnreadable, with_missing_keys
from backstay.kube.encryption.readability import ReadResult, ValueGroup, check_value
from backstay.kube.encryption.shadowed_values import encrypted_again, has_same_names, key_of
from backstay.sources import key_text
from backstay.sources.live import LiveSource

_LOCAL_KEYS = ("k8s:enc:aescbc:", "k8s:enc:aesgcm:", "k8s:enc:secretbox:")
"""The value prefixes of the providers whose keys are stored in the EncryptionConfiguration. KMS provider keys are not
included in backups.
"""


def lost_keys(
    facts: Facts, report: AssessmentReport | None, given_up: Collection[str], read_backups: ReadBackups
) -> LostKeys | None:
    """If an encryption key may be missing from the API server's EncryptionConfiguration, return the affected values.
    Return None if no problem is found.
    """
    if not facts.serves or facts.api_server is None or facts.discovery is None or facts.options is None:
        return None
    host = read_host_keys(HostFiles(facts.root), facts.discovery)
    if host is None or not _is_suspect(host, facts, report):
        return None
    present = host.text if host.text.strip() else ""
    if present and not _is_valid(present):
        # The API server's log already shows the error, and the invalid file may contain a key that has not been backed
        # up.
        return None

    with LiveSource(Client(facts.options)) as cluster:

        def compare(*saved: str) -> LostKeys | None:
            found = encrypted_values(cluster, host.etcd_prefix, [_decryption(text) for text in (present, *saved)])
            values = [value for value in found if key_text(value.item.key) not in given_up]
            return _compare(host, present, values, read_backups)

        lost = compare()
        if lost is not None and isinstance(lost.backup, SavedBackup) and lost.backup.files is not None:
            # The backed-up EncryptionConfiguration may cover more resources than the file that overwrote it. If so,
            # check those resources too.
            saved = list(_configurations_in(lost.backup, host.path))
            if _resources_in(*saved) - _resources_in(present) - {"secrets"}:
                return compare(*saved)
        return lost


def _compare(
    host: HostKeys, present: str, stored: Sequence[EncryptedValue], read_backups: ReadBackups
) -> LostKeys | None:
    """Return the encryption keys that are needed for the values in etcd (`stored`) but are missing from the current
    EncryptionConfiguration (`present`). Return None if there is nothing to repair.
    """
    values = [value for value in stored if label_of(value.item.value).startswith(_LOCAL_KEYS)]
    plain = [value for value in stored if not label_of(value.item.value)]
    # Check unencrypted values too. They do not indicate a lost key, but the repaired EncryptionConfiguration needs the
    # `identity` provider to read them.
    find_unreadable = cache(partial(_without_key, [*values, *plain]))
    lost = LostKeys(
        path=host.path,
        etcd_prefix=host.etcd_prefix,
        is_file_missing=bool(host.path) and not present,
        unreadable=_encrypted(find_unreadable(present)),
        text=present,
    )
    if lost.unreadable or lost.is_file_missing:
        lost = _with_saved_keys(lost, find_unreadable, read_backups)
        if lost.text != present:
            lost = replace(lost, text=_with_oldest_key_first(_with_used_key_first(lost.text, values), values))
    elif shadowed := _count_shadowed(present, values):
        lost = replace(lost, shadowed=shadowed)
    else:
        return None
    decryption = _decryption(lost.text)
    has_ambiguous_keys = any(has_same_names(decryption, resource) for resource in {one.resource for one in values})
    return replace(lost, has_same_names=has_ambiguous_keys)


def _is_suspect(host: HostKeys, facts: Facts, report: AssessmentReport | None) -> bool:
    """Check whether there is reason to suspect a missing key, such as a failing API server or a configuration that
    differs from the last backup.

    Reading every Secret is expensive, so it is done only in that case.
    """
    assert facts.api_server is not None
    waits_for_etcd = "etcd" in facts.api_server.failed_checks
    if host.path and (not host.text.strip() or (facts.is_api_server_down and not waits_for_etcd)):
        return True
    if report is None:
        return False
    if any(finding.code == BACKUP_UNREADABLE.code for finding in report.findings):
        return True
    saved = {entry for entry in report.key_files.values() if entry.startswith(ENCRYPTION)}
    return bool(saved) and f"{ENCRYPTION} {hashlib.sha256(host.text.encode()).hexdigest()}" not in saved


def _with_saved_keys(lost: LostKeys, find_unreadable: FindUnreadable, read_backups: ReadBackups) -> LostKeys:
    """Add encryption keys from the backups, newest first, until every value in etcd can be decrypted.

    If some values remain undecryptable, the missing key may be in a backup that cannot be opened without a private key.
    The result then points to the latest such backup, ignoring backups that already had undecryptable values when they
    were taken.
    """
    locked: SavedBackup | None = None
    try:
        with contextlib.closing(read_backups()) as backups:
            for backup in backups:
                if backup.files is None and locked is None and backup.assessment.readable is not Answer.NO:
                    locked = backup
                saved = list(_configurations_in(backup, lost.path))
                text = with_missing_keys(lost.text or saved[0], saved, find_unreadable) if saved else lost.text
                adds_key = _encrypted(find_unreadable(text)) != _encrypted(find_unreadable(lost.text))
                if adds_key or (text and not lost.text):
                    lost = replace(lost, text=text, backup=backup)
                if lost.text and not find_unreadable(lost.text):
                    return lost
    except errors.BackstayError as problem:
        if lost.backup is None and locked is None:
            return replace(lost, backup=Unknown("which backup contains the key", str(problem)))
    return replace(lost, backup=locked or lost.backup, still_unreadable=_encrypted(find_unreadable(lost.text)))


def _configurations_in(backup: SavedBackup, path: str) -> Iterator[str]:
    """Return the valid EncryptionConfigurations in a backup, with the file at `path` first."""
    files = sorted(backup.files or (), key=lambda file: file.listed.path != path)
    return filter(_is_valid, encryption_configurations(files))


def _without_key(values: Sequence[EncryptedValue], text: str) -> tuple[ValueGroup, ...]:
    """Return the values that cannot be decrypted because the configuration `text` does not contain their key."""
    decryption = _decryption(text)
    keys = defaultdict[tuple[str, str, ReadResult], list[bytes]](list)
    for resource, item in values:
        outcome = check_value(decryption, item.key, resource, item.value)
        if outcome.is_failure and key_of(decryption, resource, item) is None:
            keys[resource, label_of(item.value), outcome].append(item.key)
    return tuple(
        ValueGroup(resource=resource, label=label, outcome=outcome, etcd_keys=tuple(found))
        for (resource, label, outcome), found in keys.items()
    )


def _encrypted(groups: Sequence[ValueGroup]) -> tuple[ValueGroup, ...]:
    return tuple(group for group in groups if group.label)


def _count_shadowed(text: str, values: Sequence[EncryptedValue]) -> int:
    decryption = _decryption(text)
    return sum(encrypted_again(decryption, resource, item) is not None for resource, item in values)


def _with_used_key_first(text: str, values: Sequence[EncryptedValue]) -> str:
    """Avoid encrypting new values with a key that has never been used. If the first key in the configuration has not
    encrypted any value, move the key that encrypted the newest value to the front.

    The other hosts may not have the unused key. A single value that they cannot decrypt would make them fail too.
    """
    newest = {resource: item for resource, item in sorted(values, key=lambda value: value.item.mod_revision)}
    decryption = _decryption(text)
    for resource, item in newest.items():
        first = keys_of(decryption, resource)[0]
        is_used = any(first.has_written(value.item.key, value.item.value) for value in values)
        key = key_of(decryption, resource, item)
        if first.secret and not is_used and key is not None:
            text = with_key(text, resource, key, is_first=True)
    return text


def _with_oldest_key_first(text: str, values: Sequence[EncryptedValue]) -> str:
    """Make all hosts encrypt with the same key if two different aescbc keys share a name. Otherwise, each host would
    keep writing values that the others decrypt with the wrong key.

    On every host, the key that encrypted the oldest value is moved to the front of the EncryptionConfiguration, so that
    it is used for new values.
    """
    oldest = {resource: item for resource, item in sorted(values, key=lambda value: -value.item.mod_revision)}
    for resource, item in oldest.items():
        decryption = _decryption(text)
        first = keys_of(decryption, resource)[0]
        key = key_of(decryption, resource, item)
        is_rival = key is not None and key != first and (key.provider, key.name) == (first.provider, first.name)
        if key is not None and is_rival and has_same_names(decryption, resource):
            text = with_key(text, resource, key, is_first=True)
    return text


def _resources_in(*texts: str) -> set[str]:
    return {resource for text in texts for resource, _ in _decryption(text).resources()}


def _decryption(text: str) -> Decryption:
    return read_configuration(text, "") if text else Decryption({})


def _is_valid(text: str) -> bool:
    try:
        read_configuration(text, "")
    except errors.EncryptionConfigInvalid:
        return False
    return True
