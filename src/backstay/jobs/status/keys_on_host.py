"""Checks that a cluster's backups could still be decrypted if this host and the private keys on it were lost."""

import os
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from pathlib import Path

from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.key_custody import KeyCustody, KeyFile, review
from backstay.backups.deploy.installed_options import installed_options
from backstay.backups.deploy.systemd_install import UNITS
from backstay.config.model import Cluster
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import advice
from backstay.findings.backups import ACKNOWLEDGE, KEYS_ON_HOST
from backstay.resolve.kits import KIT_FILE, NEW_KEYS, OPERATOR_FILE, kit_files_in
from backstay.resolve.repositories import Access
from backstay.resolve.secret_directory import secret_directories
from backstay.text.plural import enumerated

_AFTER_DELETION = (
    "test your off-host copy of the key by pasting or piping it into `sudo backstay recipient test --identity -` on "
    "this host. If you do not have a copy, the existing backups cannot be decrypted without this host, so run "
    f"`backstay config init` with new locations. To acknowledge the risk instead, {ACKNOWLEDGE}"
)
_AFTER_TEST = (
    "test your off-host copy of each key, then delete these key files so that an attacker on this host cannot use them"
)


def keys_on_host(
    cluster: Cluster, access: Access, states: Sequence[CopyState], now: datetime, *, is_observer: bool
) -> Iterator[Finding]:
    """Yield a warning or a note if private key files of `cluster` are still on this host, and update the host's records
    of those files.

    `states` describes the repositories that could be read. `is_observer` means that this host is not the one being
    backed up, so it is a safe place for private keys.
    """
    if access.configuration is None or access.configuration.file is None:
        return
    configuration_file = access.configuration.file
    custody = KeyCustody(access.state_directory)
    encrypted = [state for state in states if state.is_encrypted]
    known, present = _key_files(cluster, access, configuration_file, custody, encrypted)
    if is_observer or not encrypted:
        yield from _note(present, configuration_file, "")
        return
    if os.path.islink(configuration_file.with_name("..data")):
        # The configuration is mounted from a ConfigMap, so this is a pod. It cannot see the key files that were created
        # on its node, so assume that they still exist.
        present.update(file.path for file in known)
    has_tested_copy = _has_tested_copy(custody, encrypted, known)
    files = review(known, present, now, has_tested_copy=has_tested_copy)
    custody.update(known, files)
    reported = [file for file in files if file.is_reported]
    if reported and KEYS_ON_HOST.code not in cluster.accept_warnings:
        yield _warning(cluster.name, reported, present)
    else:
        yield from _note(present, configuration_file, _AFTER_TEST if has_tested_copy else "")


def _key_files(
    cluster: Cluster, access: Access, configuration_file: Path, custody: KeyCustody, states: Sequence[CopyState]
) -> tuple[list[KeyFile], set[str]]:
    """Return this host's records of the private key files of `cluster`, and the paths of the key files that still exist."""
    recipients = {recipient for state in states for recipient in state.recipients}
    needed = _maintenance_identities(cluster, access)
    usual = _usual_paths(cluster, configuration_file, access.state_directory) - needed
    remembered = [file for file in custody.files() if file.path not in needed]
    known = [file for file in remembered if file.path in usual or not recipients.isdisjoint(file.recipients)]
    paths = usual.union(file.path for file in known)
    return known, set(filter(os.path.isfile, paths))


def _has_tested_copy(custody: KeyCustody, states: Sequence[CopyState], files: Sequence[KeyFile]) -> bool:
    """Check whether working copies of the private keys are known to exist outside this host.

    For each repository, and for each set of new key files, at least one key must have been tested from a copy
    elsewhere. A test of a replaced key does not count, because it does not show that the new key has a copy. The
    repository does not keep test results forever, so they are also saved locally.
    """
    elsewhere = {recipient for state in states for recipient in state.tested_elsewhere}
    custody.remember_tested(elsewhere)
    tested = custody.tested() | elsewhere
    current = {recipient for state in states for recipient in state.recipients}
    of_files = filter(None, (current.intersection(file.recipients) for file in files))
    return all(not tested.isdisjoint(recipients) for recipients in (*(state.recipients for state in states), *of_files))


def _usual_paths(cluster: Cluster, configuration_file: Path, state: Path) -> set[str]:
    """Return the default paths of the key files and the paths specified in backstay.toml."""
    identities = [entry.identity for entry in cluster.repositories if entry.identity is not None]
    directories = secret_directories(configuration_file, state)
    names = {OPERATOR_FILE, KIT_FILE, f"{NEW_KEYS}/{OPERATOR_FILE}", *(identity.name for identity in identities)}
    kits = kit_files_in([*directories, *(identity.parent for identity in identities)], cluster.places)
    paths = [*identities, *kits, *(directory / name for directory in directories for name in names)]
    return set(map(os.path.realpath, paths))


def _maintenance_identities(cluster: Cluster, access: Access) -> set[str]:
    """Return the paths of the private keys that this host needs in its role as a maintenance host."""
    of_unit = installed_options(cluster.name, access.root / UNITS).identity
    if of_unit:
        return {os.path.realpath(of_unit)}
    if not os.path.exists(StateDirectory(access.state_directory).cluster(cluster.name).lock(is_maintainer=True)):
        return set()
    return {os.path.realpath(entry.identity) for entry in cluster.repositories if entry.identity is not None}


def _warning(cluster: str, reported: Sequence[KeyFile], present: Collection[str]) -> Finding:
    remaining = [file for file in reported if file.path in present]
    shown = remaining or reported
    names = enumerated(dict.fromkeys(os.path.basename(file.path) for file in shown))
    directories = enumerated(dict.fromkeys(os.path.dirname(file.path) for file in shown))
    if remaining:
        evidence = (
            f"the backups could become unreadable if this host is lost, because you have not tested a copy of {names} "
            f"(in {directories}) that is stored off this host"
        )
        return KEYS_ON_HOST.at(cluster, evidence)
    evidence = (
        f"the backups may be unreadable, because {names} can no longer be found in {directories} and you have not "
        "tested a copy that is stored off this host"
    )
    return KEYS_ON_HOST.at(cluster, evidence, remedy=advice(_AFTER_DELETION))


def _note(present: Collection[str], configuration_file: Path, remedy: str) -> Iterator[Finding]:
    if not present:
        return
    prefix = f"{configuration_file.resolve().parent}/"
    subject = (
        f"next to {configuration_file.name}" if all(path.startswith(prefix) for path in present) else "on this host"
    )
    names = ", ".join(path.removeprefix(prefix) for path in sorted(present))
    yield Finding(KEYS_ON_HOST.code, Severity.NOTE, subject, names, advice(remedy or KEYS_ON_HOST.remedy))
