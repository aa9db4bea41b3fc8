"""The per-host steps of `deploy systemd --start`. The `rollout` module calls them over SSH, or directly for the local machine."""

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
    """The current state of a host and the changes that the deployment must make to it."""

    cluster_id: int | None
    endpoints: tuple[str, ...]
    certificate: Path | None
    repositories: Mapping[str, RepositoryFacts]
    files: Mapping[str, str]
    """The files to write, mapped to their diffs."""
    saved_variables: tuple[str, ...]
    removed_variables: tuple[str, ...]
    new_credentials: tuple[str, ...]
    """The reachable repositories whose credentials are changing. The host must test the new credentials first."""
    stopped_units: tuple[str, ...]
    is_unconfirmed: bool
    """Whether the deployment must take a backup to confirm that the setup works. This is required if the last backup
    failed or a repository is unreachable.
    """
    is_unfinished: bool = False
    """Whether an earlier deployment was interrupted, in which case the running units may not be using the installed files."""
    warnings: tuple[str, ...] = ()
    admit: tuple[str, ...] = ()
    """The repositories that do not yet trust this host's signing key."""
    hold: tuple[str, ...] = ()
    """The repositories whose latest backup needs a retention hold. No host has a record of that backup to compare with,
    so any data loss since it was taken would go undetected.
    """

    @property
    def changes_anything(self) -> bool:
        return bool(self.files or self.admit or self.stopped_units or self.is_unfinished)


@dataclass(frozen=True, slots=True, kw_only=True)
class SigningRequest:
    """A request to authorise a host: its public key, plus the repository's description and trust documents."""

    key: str
    documents: Mapping[str, bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class Started:
    """The output of the backup unit on a host. `has_run` is false if no backup was needed."""

    output: tuple[str, ...] = ()
    has_warnings: bool = False
    has_run: bool = True


def read_setup(session: Session) -> Setup | None:
    """Return this host's configuration and credentials, or None if it has no backstay.toml."""
    file = host_root(session.environment) / SYSTEM_CONFIGURATION.relative_to("/")
    if not file_status.exists(file):
        return None
    receivers = referenced_values(load(file).receivers)
    setup = Setup(configuration=file.read_bytes().decode("utf-8-sig"), receivers=receivers)
    return replace(setup, variables=_installation(session, setup).variables_file.read())


def plan_host(session: Session, setup: Setup) -> HostPlan:
    """Check this host's access to the repositories and determine which changes are needed. On a remote host, also check
    that etcd is accessible.
    """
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
    """Test the new credentials for the repository `name` by writing and reading an object."""
    _installation(session, setup).repositories.require_write_access(name)


def put_marker(session: Session, setup: Setup, name: str, marker: str) -> bool:
    """Store a test object at the location of a new repository. Returns True if the directory had to be created."""
    return _installation(session, setup).repositories.put_marker(name, marker)


def finds_marker(session: Session, setup: Setup, name: str, marker: str) -> bool:
    """Check whether the test object is visible from this host."""
    return _installation(session, setup).repositories.finds_marker(name, marker)


def remove_marker(session: Session, setup: Setup, name: str, marker: str, with_directory: bool) -> None:
    """Delete the test object."""
    _installation(session, setup).repositories.remove_marker(name, marker, with_directory=with_directory)


def store_repository(session: Session, setup: Setup, name: str, documents: Mapping[str, bytes]) -> None:
    """Create the repository `name` from its signed documents."""
    _installation(session, setup).repositories.create(name, documents)


def create_key(session: Session, setup: Setup, name: str) -> SigningRequest:
    """Create a signing key for this host. The host starts using the key once the repository `name` has been told to trust it."""
    key, documents = _installation(session, setup).repositories.create_key(name)
    return SigningRequest(key=key, documents=documents)


def store_trust(session: Session, setup: Setup, name: str, number: int, document: bytes, holds_newest: bool) -> None:
    """Store the trust document that authorises this host to use the repository `name`. Raises `CommitLost` if a
    concurrent update was committed first.
    """
    repositories = _installation(session, setup).repositories
    repositories.store_trust(name, number, document)
    if holds_newest:
        repositories.hold_newest(name, session.clock.now())


def start_backups(session: Session, setup: Setup, plan: HostPlan) -> Started:
    """Install the files and start the systemd units, taking a backup to test any change. Raises the same errors as `start`."""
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
        elif plan.files:  # Services read their credentials only at startup, so they must be restarted.
            replaced += [unit for unit in running if unit.endswith(".service")]
        session.watch().begin("starting backups", None)
        journal = RunJournal(local.state, local.cluster.name, session.disk)
        journal.request()
        service = f"{deployment_name(local.cluster.name)}.service"
        first = start(
            service, enabled, manager, replaced, lambda: not journal.is_requested and _has_succeeded(local, session)
        )
    return Started(output=first.printed, has_warnings=first.has_warnings)


def _installation(session: Session, setup: Setup) -> Installation:
    return Installation(setup, session.environment, session)


def _facts(local: Installation, name: str, *, is_required: bool) -> RepositoryFacts:
    """Inspect a repository. Unless `is_required` is true, storage outages do not raise an error here, because the
    backup will report them and retry.
    """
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
    """Check whether every repository has a backup and this host's last backup run succeeded."""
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
