"""The commands with which a new machine makes backups again. A backup has backstay.toml, but no signing key and no timer.

`recover` does not run them: the machine may be a spare for a rehearsal, which must not write to the repositories of production.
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
    """What a person has to run on a rebuilt `host`, a line for each command. `is_new`: `recover` has installed its files."""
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
        ):  # `kubeadm reset` does not touch backstay's files
            commands = commands[-1:] if as_service and not has_timer(cluster, own) else []
        reminders += filter(None, [mount_first(cluster)])
        reminders += (f"to resume backups, run `{command}`" for command in commands)
    return reminders


def lacks_all_keys(cluster: Cluster, access: Access) -> bool:
    """Whether this host has no signing key for `cluster`, as after a person has put its files on a new machine."""
    return bool(_repositories(cluster)) and not _count_keys(access)


def has_all_keys(cluster: Cluster, access: Access) -> bool:
    """Whether this host has as many signing keys as `cluster` has repositories."""
    return _count_keys(access) >= len(_repositories(cluster))


def setup_commands(cluster: Cluster, access: Access, *, as_service: bool = True) -> list[Command]:
    """`admit` for the repositories, `init` for each that was lost with the old machine, then `deploy systemd` `as_service`.

    The kits are looked for beside the identities of `access`. `init` refuses a location that is not empty.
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
        has_model = bool(commands)  # `init` takes over the keys of a repository that this host writes to
        identity = options("--new-identity", [] if has_model else [keys / "operator.key"])
        same_kit = options("--root-key", [kit for kit in kits.values() if file_status.is_file(kit)][:1])
        kit = keys / kit_file_name(name)
        commands.append(suggest(OWN, "backstay init {} --recovery-kit {}{}{}", name, kit, identity, same_kit))
    if not as_service:
        return commands
    commands.append(suggest(OWN, "backstay deploy systemd {} --start", cluster.name))
    return [fragment("{}{}", sudo, command) for command in commands]


def _admissions(kits: Mapping[str, Path], *, are_all: bool) -> list[Command]:
    """`admit` for the repositories with these kits: once, if they `are_all` that backstay.toml has."""
    if are_all and len(kits) > 1:
        return [suggest(OWN, "backstay admit{}", options("--root-key", list(dict.fromkeys(kits.values()))))]
    return [suggest(OWN, "backstay admit {} --root-key {}", name, kit) for name, kit in kits.items()]


def mount_first(cluster: Cluster) -> str:
    """The warning that goes with `init`; empty if no repository is missing."""
    names = " and ".join(_lost_repositories(cluster))
    return names and f"{names} will be recreated. If the original disk or share still exists, mount it instead"


def _lost_repositories(cluster: Cluster) -> list[str]:
    """The repositories whose directory does not exist. One on a share that does not answer is not among them."""
    locations = {entry.name: parse_location(entry.location) for entry in _repositories(cluster)}
    checks = {name: partial(os.path.lexists, at.path) for name, at in locations.items() if at.scheme == "file"}
    return [name for name, exists in ThreadedWorkers().work(checks, _ANSWER_SECONDS).items() if exists is False]


def _repositories(cluster: Cluster) -> list[RepositoryEntry]:
    return [entry for entry in cluster.repositories if entry.form is Form.REPOSITORY]


def _count_keys(access: Access) -> int:
    return len(StateDirectory(access.state_directory).signing_keys())


def _kit(repository: str, identities: Sequence[Path]) -> Path:
    """The file with the kit of `repository`, as far as the given identities show it."""
    usual = Path(kit_file_name(repository))
    kits = [kit.path for kit in readable_kits(identities)]
    replacements = [kit.path for kit in readable_kits(identities) if kit.keys.is_replacement]
    beside = [path.parent / name for path in identities for name in (KIT_FILE, usual)]
    candidates = (*replacements, *beside, *kits)
    return next((path.absolute() for path in candidates if file_status.is_file(path)), usual)
