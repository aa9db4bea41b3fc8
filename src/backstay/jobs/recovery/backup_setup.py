"""Builds the commands that resume backups on a new machine. A backup may contain backstay.toml, but not the signing key
or the systemd timer.

A single-host `recover` does not run them, because the machine may be a spare for a rehearsal and must then not write to
the production repositories.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.deploy.environment import storage_variables
from backstay.blobs import parse_location
from backstay.config.model import Cluster, Form, RepositoryEntry
from backstay.durable.state_directory import StateDirectory
from backstay.errors.suggest import OWN, Command, advice, fragment, options, suggest
from backstay.host import Host
from backstay.host.manual import ManualHost
from backstay.jobs.status.timer import has_timer
from backstay.resolve.configured_backups import host_configuration
from backstay.resolve.key_files import is_lasting
from backstay.resolve.kits import KIT_FILE, kit_file_name, readable_kits
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.runtime.workers import ThreadedWorkers, outcome

_ANSWER_SECONDS = 5.0


def setup_reminders(access: Access, host: Host, *, is_new: bool) -> list[str]:
    """Return a reminder for each command that the operator must run on a rebuilt `host`. `is_new` is true if `recover`
    installed the host's files.
    """
    located = outcome(lambda: host_configuration(access.config, access.environment, host))
    if located is None or isinstance(located, errors.BackstayError):
        task = (
            "unless backups are taken by a CronJob, copy backstay.toml to /etc/backstay, run `sudo backstay admit "
            "NAME --root-key KIT` for each repository, then run `sudo backstay deploy systemd --start`"
        )
        return [advice(task)] if is_new else []
    file, configuration = located
    own = replace(access, config=str(file)).of(configuration)
    as_service = not isinstance(host, ManualHost)
    reminders: list[str] = []
    for cluster in configuration.clusters.values():
        if not is_new and not lacks_all_keys(cluster, own):
            continue
        commands = setup_commands(cluster, own, as_service=as_service)
        if has_all_keys(cluster, own) and not _lost_repositories(
            cluster
        ):  # `kubeadm reset` does not remove backstay's files.
            commands = commands[-1:] if as_service and not has_timer(cluster, own) else []
        reminders += filter(None, [mount_first(cluster)])
        reminders += (f"to resume backups, run `{command}`" for command in commands)
    return reminders


def lacks_all_keys(cluster: Cluster, access: Access) -> bool:
    """Check whether `cluster` has repositories but this host has no signing keys at all. This happens, for example,
    after the operator has copied the configuration to a new machine.
    """
    return bool(_repositories(cluster)) and not _count_keys(access)


def has_all_keys(cluster: Cluster, access: Access) -> bool:
    """Check whether this host has at least as many signing keys as `cluster` has repositories."""
    return _count_keys(access) >= len(_repositories(cluster))


def setup_commands(cluster: Cluster, access: Access, *, as_service: bool = True) -> list[Command]:
    """Return the commands that set up backups on this host, in this order:
    * `admit` for the repositories that still exist
    * `init` for each repository that was lost with the old machine
    * `deploy systemd`, if `as_service` is true

    The commands use recovery kits found next to the private key files in `access`. `init` rejects a location that is
    not empty.
    """
    schemes = {entry.location.partition("://")[0] for entry in cluster.repositories}
    variables = sorted(name for scheme in schemes for name in storage_variables(scheme, access.environment))
    sudo = fragment("sudo --preserve-env={} ", ",".join(variables)) if variables else fragment("sudo ")
    lost = _lost_repositories(cluster)
    given = [Path(name).expanduser() for name in access.identity_files if is_lasting(name)]
    kits = {entry.name: _kit(entry.name, given) for entry in _repositories(cluster) if entry.name not in lost}
    is_only_cluster = access.configuration is not None and len(access.configuration.clusters) == 1
    commands = _admissions(kits, are_all=is_only_cluster and not lost)
    keys = SYSTEM_CONFIGURATION.parent if as_service else Path()
    for name in lost:
        # If an earlier command gives this host write access to a repository, `init` reuses that repository's keys.
        has_model = bool(commands)
        identity = options("--new-identity", [] if has_model else [keys / "operator.key"])
        same_kit = options("--root-key", [kit for kit in kits.values() if file_status.is_file(kit)][:1])
        kit = keys / kit_file_name(name)
        commands.append(suggest(OWN, "backstay init {} --recovery-kit {}{}{}", name, kit, identity, same_kit))
    if not as_service:
        return commands
    commands.append(suggest(OWN, "backstay deploy systemd {} --start", cluster.name))
    return [fragment("{}{}", sudo, command) for command in commands]


def _admissions(kits: Mapping[str, Path], *, are_all: bool) -> list[Command]:
    """Return the `backstay admit` commands that authorise this host to write to the repositories. `kits` maps each
    repository to its recovery kit. If these are all the repositories in backstay.toml (`are_all`), a single command
    covers them.
    """
    if are_all and len(kits) > 1:
        return [suggest(OWN, "backstay admit{}", options("--root-key", list(dict.fromkeys(kits.values()))))]
    return [suggest(OWN, "backstay admit {} --root-key {}", name, kit) for name, kit in kits.items()]


def mount_first(cluster: Cluster) -> str:
    """Return a warning if repository directories are missing, or "" otherwise. The warning advises mounting the
    original disk or share instead of recreating the repositories with `init`.
    """
    names = " and ".join(_lost_repositories(cluster))
    return names and f"{names} will be recreated. If the original disk or share still exists, mount it instead"


def _lost_repositories(cluster: Cluster) -> list[str]:
    """Return the repositories whose directory does not exist. Repositories on an unresponsive share are not included."""
    locations = {entry.name: parse_location(entry.location) for entry in _repositories(cluster)}
    checks = {name: partial(os.path.lexists, at.path) for name, at in locations.items() if at.scheme == "file"}
    return [name for name, exists in ThreadedWorkers().work(checks, _ANSWER_SECONDS).items() if exists is False]


def _repositories(cluster: Cluster) -> list[RepositoryEntry]:
    return [entry for entry in cluster.repositories if entry.form is Form.REPOSITORY]


def _count_keys(access: Access) -> int:
    return len(StateDirectory(access.state_directory).signing_keys())


def _kit(repository: str, identities: Sequence[Path]) -> Path:
    """Return the most likely path of the recovery kit for `repository`, based on the given identity files."""
    usual = Path(kit_file_name(repository))
    kits = [kit.path for kit in readable_kits(identities)]
    replacements = [kit.path for kit in readable_kits(identities) if kit.keys.is_replacement]
    beside = [path.parent / name for path in identities for name in (KIT_FILE, usual)]
    candidates = (*replacements, *beside, *kits)
    return next((path.absolute() for path in candidates if file_status.is_file(path)), usual)
