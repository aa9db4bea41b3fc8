"""Check whether the encryption keys stored in a backup can decrypt its values.

If the backup includes the files of this host's API server, that server's keys must be in the EncryptionConfiguration
that its flag specifies, because a rebuilt machine starts the API server with that file. Otherwise, any
EncryptionConfiguration in the backup is accepted.
"""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from backstay import errors
from backstay.backups.companions.paths import encryption_configurations, has_cluster_keys
from backstay.backups.create.settings import BackupSettings
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import BACKUP_UNREADABLE
from backstay.formats.assessment import Answer
from backstay.kube.encryption.readability import Readability, ReadResult, ValueGroup, check_store
from backstay.kube.keys import PREFIXES
from backstay.repository.points.companions import CompanionFile
from backstay.snapshot.opened import OpenedStore
from backstay.text.plural import counted
lazy from backstay.backups.companions.host_keys import HostKeys, read_host_keys
lazy from backstay.host.discovery import HostFiles, discover
lazy from backstay.kube.encryption.configuration import read_configuration
lazy from backstay.sources.key_text import key_text

_MOST_NAMED = 5


class Readable(NamedTuple):
    """The result of the decryption check, with any warnings and the number of Secrets decrypted."""

    answer: Answer
    findings: tuple[Finding, ...] = ()
    secrets: int = 0


def check_readable(store: OpenedStore, files: Sequence[CompanionFile], settings: BackupSettings) -> Readable:
    """Try to decrypt every encrypted value in `store` with the EncryptionConfigurations in `files`."""
    stored = list(encryption_configurations(files))
    server = _api_server(files, settings)
    own = next((text for text in stored if server is None or text == server.text), "")
    prefixes = PREFIXES if server is None else tuple({server.etcd_prefix, *PREFIXES})
    found = _decrypt(store, own, prefixes)
    failed, secrets = _by_key(found), found.readable.get("secrets", 0)
    of_server = {key: group for key, group in failed.items() if server is not None and group.resource}
    is_elsewhere = bool(found.unknown)
    for copy in stored:
        if copy != own and failed.keys() != of_server.keys():
            found = _decrypt(store, copy, prefixes)
            failed = {key: group for key, group in _by_key(found).items() if key in failed} | of_server
            secrets, is_elsewhere = max(secrets, found.readable.get("secrets", 0)), is_elsewhere or bool(found.unknown)

    def is_kept_elsewhere(key: str, group: ValueGroup) -> bool:
        if group.outcome is not ReadResult.KEY_MISSING or (own and key in of_server):
            return False
        return settings.keys_elsewhere or group.provider == "kms"

    wanted = {key: group for key, group in failed.items() if key not in settings.given_up}
    if lost := {key: group for key, group in wanted.items() if not is_kept_elsewhere(key, group)}:
        is_of_server = not lost.keys().isdisjoint(of_server)
        return Readable(Answer.NO, (_finding(lost, server if is_of_server else None, settings),))
    return Readable(Answer.ELSEWHERE if is_elsewhere or wanted else Answer.YES, secrets=secrets)


def _api_server(files: Sequence[CompanionFile], settings: BackupSettings) -> HostKeys | None:
    """Return the encryption configuration of this host's API server, or None if the backup does not include the API
    server's files.
    """
    if not has_cluster_keys(file.listed.path for file in files):
        return None
    keys = read_host_keys(HostFiles(settings.root), discover(settings.root))
    return keys if keys is not None and keys.has_api_server else None


def _decrypt(store: OpenedStore, configuration: str, prefixes: Sequence[str]) -> Readability:
    if configuration:
        with suppress(errors.EncryptionConfigInvalid):  # An invalid configuration is treated as having no keys.
            return check_store(store, read_configuration(configuration, ""), prefixes)
    return check_store(store, None, prefixes)


def _by_key(found: Readability) -> dict[str, ValueGroup]:
    return {key_text(key): group for group in found.unreadable for key in group.etcd_keys}


def _finding(lost: Mapping[str, ValueGroup], server: HostKeys | None, settings: BackupSettings) -> Finding:
    first = next(iter(lost.values()))
    values = counted(len(lost), "Secret" if all(group.resource == "secrets" for group in lost.values()) else "value")
    key = f" encrypted with key `{first.key_name}`" if first.key_name else ""
    why = "the backup does not contain that key" if first.outcome is ReadResult.KEY_MISSING else first.outcome.value
    if server is None:
        step = (
            "copy the API server's EncryptionConfiguration to this host and add its path to `companions` or "
            "--with-companions. If you back up that file separately, set `keys_elsewhere = true` in backstay.toml "
            "instead"
        )
    elif server.path:
        step = advice(
            "do not restart the API servers, because they may still have the key in memory. Run `sudo backstay "
            "doctor` to find a backup that contains the key and to get the command that restores the key to {}",
            server.path,
        )
    else:
        why = "the API server is not configured with --encryption-provider-config"
        step = "add that flag to the API server again"
    remedy = advice(
        "{}. Then run `backstay run --now`. The last readable backup is retained. If you accept that these values "
        "are lost, add this setting to the {} section of backstay.toml: given_up = {}",
        step,
        f"[clusters.{settings.cluster}]",
        json.dumps([*settings.given_up, *list(lost)[:_MOST_NAMED]], ensure_ascii=False),
    )
    return BACKUP_UNREADABLE.at(
        settings.cluster, f"{values}{key} would be unreadable after a restore on a new machine: {why}", remedy=remedy
    )
