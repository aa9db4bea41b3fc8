"""The steps of `deploy systemd --start` on one host. `rollout` calls them through ssh, or directly for this machine."""

from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.deploy.deployment import deployment_name
from backstay.backups.deploy.systemd_install import enabled_units, install, start
from backstay.config.model import Form
from backstay.config.parser import load
from backstay.etcd.client import Client
from backstay.host import systemd
from backstay.host.interface import UnitState
from backstay.jobs.deploy.alert_files import referenced_values, require_resolved
from backstay.jobs.deploy.credential_changes import changed_storages, conflict_error
from backstay.jobs.deploy.installation import Installation, Setup
from backstay.jobs.deploy.repository_changes import Presence, RepositoryFacts
from backstay.remote.session import Session
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import resolve
from backstay.resolve.repository_names import connection_to
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.telemetry import SilentReporter
from backstay.text.file_references import referenced_file


@dataclass(frozen=True, slots=True, kw_only=True)
class HostPlan:
    """What a host has found, and what has to change on it."""

    cluster_id: int | None
    endpoints: tuple[str, ...]
    certificate: Path | None
    repositories: Mapping[str, RepositoryFacts]
    files: Mapping[str, str]
    """The files to write, each with its diff."""
    saved_variables: tuple[str, ...]
    removed_variables: tuple[str, ...]
    new_credentials: tuple[str, ...]
    """The repositories that get other credentials, which the host must test first."""
    stopped_units: tuple[str, ...]
    is_unconfirmed: bool
    """Whether only a backup can show that the set-up works, because the last one failed or a storage is unreachable."""
    is_unfinished: bool = False
    """Whether an earlier deployment was interrupted, so that the running units may not use the installed files."""
    warnings: tuple[str, ...] = ()
    admit: tuple[str, ...] = ()
    """The repositories that do not trust this host yet."""
    hold: tuple[str, ...] = ()
    """The repositories whose newest backup no host remembers, so that none could notice a loss of data since."""

    @property
    def changes_anything(self) -> bool:
        return bool(self.files or self.admit or self.stopped_units or self.is_unfinished)


@dataclass(frozen=True, slots=True, kw_only=True)
class SigningRequest:
    """The public key of a host, with the description and the trust documents of a repository."""

    key: str
    documents: Mapping[str, bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class Started:
    """What the unit has printed on a host. `has_run` is false if no backup was needed."""

    output: tuple[str, ...] = ()
    has_warnings: bool = False
    has_run: bool = True


def read_setup(session: Session) -> Setup | None:
    """Return the configuration and the credentials of this host, or None if it has no backstay.toml."""
    file = host_root(session.environment) / SYSTEM_CONFIGURATION.relative_to("/")
    if not file_status.exists(file):
        return None
    receivers = referenced_values(load(file).receivers)
    setup = Setup(configuration=file.read_bytes().decode("utf-8-sig"), receivers=receivers)
    return replace(setup, variables=_installation(session, setup).variables_file.read())


def plan_host(session: Session, setup: Setup) -> HostPlan:
    """Check that this host can read etcd and the repositories, and find what has to change."""
    local = _installation(session, setup)
    is_remote = setup.in_place is None
    manager = _systemd(local.root) if is_remote else systemd.running_systemd()
    if is_remote:
        require_resolved([one for one in local.alerts.settings if referenced_file(one) not in local.alerts.new])
    units = local.units(session)
    files = local.changed_files(units)
    saved = local.variables_file.read()
    variables = local.credentials.variables
    if local.credentials.conflicts:
        raise conflict_error(local.credentials.conflicts, local.storages, local.variables_file.path)
    new_credentials = changed_storages(local.storages, saved, variables)
    replaced = new_credentials if saved else []
    facts = {
        entry.name: _facts(local, entry.name, is_required=is_remote or entry.name in replaced)
        for entry in local.cluster.repositories
        if entry.form is Form.REPOSITORY
    }
    unreachable = [name for name, one in facts.items() if one.presence is Presence.UNREACHABLE]
    return HostPlan(
        cluster_id=_cluster_id(local) if is_remote else None,
        endpoints=local.cluster.endpoints,
        certificate=local.cluster.cert,
        repositories=facts,
        files=files,
        saved_variables=_set_only_in(variables, saved),
        removed_variables=tuple(name for name in _set_only_in(saved, variables) if not variables.get(name)),
        new_credentials=tuple(name for name in new_credentials if name not in unreachable),
        stopped_units=_stopped_units(units, manager),
        is_unconfirmed=bool(unreachable) or not _has_succeeded(local, session),
        is_unfinished=local.is_unfinished,
        warnings=tuple(_warnings(local)),
    )


def check_credentials(session: Session, setup: Setup, name: str) -> None:
    """Write and read with the new credentials of the repository `name`."""
    _installation(session, setup).repositories.require_write_access(name)


def put_marker(session: Session, setup: Setup, name: str, marker: str) -> bool:
    """Store a test object at the location of a new repository. Returns whether its directory was created for that."""
    return _installation(session, setup).repositories.put_marker(name, marker)


def finds_marker(session: Session, setup: Setup, name: str, marker: str) -> bool:
    """Check whether this host sees the test object."""
    return _installation(session, setup).repositories.finds_marker(name, marker)


def remove_marker(session: Session, setup: Setup, name: str, marker: str, with_directory: bool) -> None:
    """Delete the test object."""
    _installation(session, setup).repositories.remove_marker(name, marker, with_directory=with_directory)


def store_repository(session: Session, setup: Setup, name: str, documents: Mapping[str, bytes]) -> None:
    """Create the repository `name` from its signed documents."""
    _installation(session, setup).repositories.create(name, documents)


def create_key(session: Session, setup: Setup, name: str) -> SigningRequest:
    """Create the key that this host uses as soon as the repository `name` trusts it."""
    key, documents = _installation(session, setup).repositories.create_key(name)
    return SigningRequest(key=key, documents=documents)


def store_trust(session: Session, setup: Setup, name: str, number: int, document: bytes, holds_newest: bool) -> None:
    """Store the trust document that admits this host to the repository `name`. Raises `CommitLost`."""
    repositories = _installation(session, setup).repositories
    repositories.store_trust(name, number, document)
    if holds_newest:
        repositories.hold_newest(name, session.clock.now())


def start_backups(session: Session, setup: Setup, plan: HostPlan) -> Started:
    """Install the files and start the units. A change is tested with a backup. Raises the errors of `start`."""
    local = _installation(session, setup)
    manager = (setup.in_place and systemd.running_systemd()) or _systemd(local.root)
    units = local.units(SilentReporter())
    enabled = enabled_units(units)
    found = [name for name, facts in plan.repositories.items() if facts.presence is not Presence.UNREACHABLE]
    with local.changing() if plan.changes_anything else nullcontext():
        local.move_to(found, session.clock.now())
        local.write_settings()
        replaced = install(units, local.unit_directory, local.state, session.disk)
        if not plan.changes_anything and not plan.is_unconfirmed:
            manager.enable(enabled)
            return Started(has_run=False)
        running = [unit for unit in enabled if unit not in plan.stopped_units]
        if plan.is_unfinished:
            replaced += running
        elif plan.files:  # a service reads its credentials only when it starts
            replaced += [unit for unit in running if unit.endswith(".service")]
        session.watch().begin("starting backups", None)
        RunJournal(local.state, local.cluster.name, session.disk).request()
        first = start(f"{deployment_name(local.cluster.name)}.service", enabled, manager, replaced)
    return Started(output=first.printed, has_warnings=first.has_warnings)


def _installation(session: Session, setup: Setup) -> Installation:
    return Installation(setup, session.environment, session)


def _facts(local: Installation, name: str, *, is_required: bool) -> RepositoryFacts:
    """Examine a repository. Unless it `is_required`, an outage is left to the backup, which reports it and tries again."""
    try:
        return local.repositories.facts(name)
    except errors.StorageUnreachable, errors.StorageBusy, errors.StorageBrokenOff, errors.StorageFailed:
        if is_required:
            raise
    return RepositoryFacts(location=local.cluster.places[name], presence=Presence.UNREACHABLE)


def _set_only_in(variables: Mapping[str, str], others: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(name for name, text in variables.items() if text and others.get(name) != text)


def _stopped_units(units: Mapping[str, str], manager: systemd.Systemd | None) -> tuple[str, ...]:
    running = (UnitState.ACTIVE, UnitState.CHANGING)
    return tuple(unit for unit in enabled_units(units) if manager is None or manager.state(unit) not in running)


def _cluster_id(local: Installation) -> int:
    connection = connection_to(local.cluster, resolve({}, local.access.environment))
    with Client(reach(connection, root=local.root).options) as client:
        return client.maintenance.status().header.cluster_id


def _has_succeeded(local: Installation, session: Session) -> bool:
    """Check whether each repository has a backup, and the last run of this host had no failure."""
    memory = RunJournal(local.state, local.cluster.name, session.disk, local.cluster.places).load()
    copies = [memory.of(name) for name in local.cluster.places]
    return not memory.source_problem and all(copy.last_good is not None and not copy.problem for copy in copies)


def _warnings(local: Installation) -> list[str]:
    warnings = []
    if local.keeps_own_file:
        warnings.append(
            f"{SYSTEM_CONFIGURATION} was left unchanged because this host uses different certificates or has "
            "additional clusters"
        )
    if ignored := local.credentials.ignored:
        warnings.append(
            f"these environment variables are set in this shell but missing from {local.variables_file.path}: "
            f"{', '.join(ignored)}. If the backups need them, add them to the file"
        )
    return warnings


def _systemd(root: Path) -> systemd.Systemd:
    manager = systemd.running_systemd() if root == Path("/") else None
    if manager is None:
        raise errors.HostRefused("systemd is not running on this host", next_step="remove this host from --hosts")
    return manager
