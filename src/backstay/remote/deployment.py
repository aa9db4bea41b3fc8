"""`deploy systemd --hosts`: gives each host the configuration, a signing key and the units, and starts its backups.

A host creates its key itself. The administrator's machine signs the new list of trusted hosts with the recovery kit, and the host
stores that list. So no key travels, and only the hosts need access to the storages. Every step can be repeated.
"""

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path, PurePosixPath

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.signing_keys import admitted_writer, new_writer
from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.environment import needed_variables
from backstay.backups.deploy.installed_options import UnitOptions, installed_options, with_installed
from backstay.backups.deploy.systemd import systemd_units
from backstay.backups.deploy.systemd_install import UNITS, changed_units, enabled_units, install, start
from backstay.blobs.local import LocalStore
from backstay.config.model import Cluster, Configuration, Form
from backstay.config.parser import load, read
from backstay.config.template import with_values
from backstay.crypto.signatures import SEED_SIZE, SigningKey
from backstay.durable import rewrite
from backstay.durable.atomic_write import make_parents
from backstay.etcd.client import Client
from backstay.formats.break_kind import BreakKind
from backstay.host import systemd
from backstay.jobs.deploy.alert_files import (
    plan_alert_files,
    referenced_values,
    replace_receivers,
    require_resolved,
    with_known_values,
)
from backstay.jobs.deploy.deployments import deployment_from
from backstay.jobs.deploy.own_connection import missing_files, own_connection
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.jobs.switch.configuration import adopt_copy
from backstay.remote.hosts import Hosts
from backstay.remote.session import Session
from backstay.remote.ssh import RemoteHost
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.repository import Repository, open_repository
from backstay.repository.retention.break_holds import put_break_hold
from backstay.repository.trust.documents import require_label
from backstay.repository.trust.update import put_trust
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access, opened_repository, remember_trust, state_of
from backstay.resolve.repository_names import connection_to, named_cluster
from backstay.resolve.secret_directory import prepare_secret_directory, secret_directory
from backstay.runtime import file_status, machine
from backstay.runtime.child_processes import program_of
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.telemetry import Reporter, SilentReporter
from backstay.text.file_references import referenced_file


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """What each host gets. `configuration` is the text of backstay.toml, and `variables` has the credentials.

    `receivers` has the contents of the files that `alert` refers to, keyed by path.
    """

    configuration: str = field(repr=False)
    cluster: str = ""
    metrics_dir: str | None = None
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    receivers: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class HostPlan:
    """What has to change on a host. `admit` has the public root keys of each repository that does not trust it yet."""

    cluster_id: int
    endpoints: tuple[str, ...]
    certificate: Path | None
    files: tuple[str, ...]
    admit: Mapping[str, tuple[str, ...]]
    key_services: tuple[str, ...]
    hold: tuple[str, ...] = ()
    """The repositories whose newest backup no host remembers, so that none could notice a loss of data since."""

    @property
    def changes_anything(self) -> bool:
        return bool(self.files or self.admit)


@dataclass(frozen=True, slots=True, kw_only=True)
class SigningRequest:
    """The public key of a host, with the description and the trust documents of a repository."""

    key: str
    documents: Mapping[str, bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class Started:
    """What the unit has printed on a host."""

    output: tuple[str, ...]
    has_warnings: bool


# --- on the administrator's machine ---


def plan_hosts(
    hosts: Hosts,
    setup: Setup,
    kits: Sequence[SigningKey],
    environment: Mapping[str, str],
    *,
    is_recovered: bool = False,
) -> dict[str, HostPlan]:
    """Check all hosts that answer. Changes nothing. Raises `HostsDiffer`, `SigningKeyInvalid`, and the errors of the hosts."""
    if (problem := hosts.clock_problem()) is not None:
        raise problem
    setup = _with_variables(setup, environment, ())
    plans = hosts.run(lambda host: host.call(plan_host, setup))
    if len({plan.cluster_id for plan in plans.values()}) > 1:
        raise errors.HostsDiffer(
            "these hosts would back up different etcd clusters under one name",
            why=", ".join(f"{name} has the cluster {plan.cluster_id:x}" for name, plan in plans.items()),
            next_step="name only the hosts of one cluster; a replaced host must first join it",
        )
    for name, plan in plans.items():
        for repository, roots in plan.admit.items():
            require_label(_label_of(name))
            _kit_for(repository, roots, kits)
    first = next(iter(plans))
    forgotten = tuple(name for name in plans[first].admit if all(name in plan.admit for plan in plans.values()))
    return plans if is_recovered else {**plans, first: replace(plans[first], hold=forgotten)}


def deploy_host(
    host: RemoteHost,
    plan: HostPlan,
    setup: Setup,
    kits: Sequence[SigningKey],
    environment: Mapping[str, str],
    now: datetime,
) -> Started:
    """Carry out the plan of one host. Take one host after the other: each changes the list of trusted hosts."""
    setup = _with_variables(setup, environment, plan.key_services)
    for repository, roots in plan.admit.items():
        request = host.call(create_key, setup, repository)
        number, document = _sign(request, _label_of(host.name), _kit_for(repository, roots, kits), now)
        host.call(store_trust, setup, repository, number, document, repository in plan.hold)
    return host.call(start_backups, setup, plan)


def _with_variables(setup: Setup, environment: Mapping[str, str], key_services: Sequence[str]) -> Setup:
    deployment = _deployment(setup, setup.configuration, "", key_services)
    return replace(setup, variables=needed_variables(deployment, environment))


def _deployment(setup: Setup, text: str, state: str, key_services: Sequence[str]) -> Deployment:
    configuration, cluster = _parse(text, setup.cluster)
    deployment = deployment_from(
        configuration, cluster, text, state=state, metrics=setup.metrics_dir or "", default_state=machine.system_state()
    )
    return replace(deployment, credentials=(*deployment.credentials, *key_services))


def _parse(text: str, cluster: str) -> tuple[Configuration, Cluster]:
    configuration = read(text.encode()).require(SYSTEM_CONFIGURATION.name)
    return configuration, named_cluster(configuration, cluster, SYSTEM_CONFIGURATION)


def _label_of(host: str) -> str:
    return host.rpartition("@")[2]


def _kit_for(repository: str, roots: Sequence[str], kits: Sequence[SigningKey]) -> SigningKey:
    for kit in kits:
        if kit.public in roots:
            return kit
    raise errors.SigningKeyInvalid(
        f"a new host needs the recovery kit of the repository {repository}",
        next_step="name the kit with --root-key FILE; it stays on this machine",
    )


def _sign(request: SigningRequest, label: str, root: SigningKey, now: datetime) -> tuple[int, bytes]:
    """The next trust document and its number. It is built here, from verified documents, so a host can add only its own key."""
    with tempfile.TemporaryDirectory() as directory:
        store = LocalStore(Path(directory))
        for name, content in request.documents.items():
            store.put(name, content)
        repository = open_repository(store, ())
        writer = new_writer(repository, request.key, label, may_number=True, is_maintainer=False)
        number = put_trust(repository, root, now=now, writers=(*repository.trust.writers, writer)).number
        return number, open_repository(store, ()).root_documents[object_names.trust(number)]


# --- on each host ---


def read_setup(session: Session) -> Setup | None:
    """The configuration and the credentials of this host; None if it has no backstay.toml."""
    file = host_root(session.environment) / SYSTEM_CONFIGURATION.relative_to("/")
    if not file_status.exists(file):
        return None
    receivers = referenced_values(load(file).receivers)
    setup = Setup(configuration=file.read_bytes().decode("utf-8-sig"), receivers=receivers)
    return replace(setup, variables=_Installation(session, setup).variables)


def plan_host(session: Session, setup: Setup) -> HostPlan:
    """Check that this host can read etcd and the repositories, and find what has to change."""
    local = _Installation(session, setup)
    _systemd(local.root)
    require_resolved([setting for setting in local.alerts.settings if referenced_file(setting) not in local.alerts.new])
    if local.keeps_own_file:
        session.warn(
            f"{SYSTEM_CONFIGURATION} stays as it is, because this host has other certificates, or further clusters"
        )
    admit = {}
    key_services: set[str] = set()
    for entry in local.cluster.repositories:
        if entry.form is Form.REPOSITORY:
            with local.open(entry.name, read_only=True) as (repository, state):
                key_services.update(own.type for own in repository.trust.recipients if own.is_service)
                if admitted_writer(repository, state) is None:
                    admit[entry.name] = repository.roots
    connection = connection_to(local.cluster, resolve({}, local.access.environment))
    with Client(reach(connection, root=local.root).options) as client:
        cluster_id = client.maintenance.status().header.cluster_id
    files = [f"/{UNITS}/{name}" for name in changed_units(local.units(session), local.root / UNITS, local.state)]
    if local.variables != local.variables_file.read():
        files.insert(0, str(SYSTEM_CONFIGURATION.with_name(local.variables_file.path.name)))
    files[:0] = map(str, local.alerts.new)
    if local.text != local.old_text:
        files.insert(0, str(SYSTEM_CONFIGURATION))
    return HostPlan(
        cluster_id=cluster_id,
        endpoints=local.cluster.endpoints,
        certificate=local.cluster.cert,
        files=tuple(files),
        admit=admit,
        key_services=tuple(sorted(key_services)),
    )


def create_key(session: Session, setup: Setup, name: str) -> SigningRequest:
    """Create the key that this host uses as soon as the repository `name` trusts it."""
    with _Installation(session, setup).open(name) as (repository, state):
        key = SigningKey(os.urandom(SEED_SIZE))
        state.prepare(key)
        return SigningRequest(key=key.public, documents=repository.root_documents)


def store_trust(session: Session, setup: Setup, name: str, number: int, document: bytes, holds_newest: bool) -> None:
    """Store the trust document that admits this host to the repository `name`. Raises `CommitLost`."""
    local = _Installation(session, setup)
    with local.open(name) as (repository, state):
        if not put_once(repository.store, object_names.trust(number), document):
            raise errors.CommitLost(
                f"somebody else has changed the hosts of {name} at the same time", next_step="run the command again"
            )
        state.settle(open_repository(repository.store, ()))
        state.pin(repository.description.root)
        remember_trust(local.access, repository)
    with local.open(name) as (repository, state):
        saved = read_catalogue(repository).points if holds_newest else ()
        if points := [point for point in saved if point.cluster == local.cluster.name]:
            put_break_hold(
                repository,
                points[-1:],
                BreakKind.NEW_HOSTS,
                state.signing_key(),
                now=session.clock.now(),
                entropy=os.urandom,
            )


def start_backups(session: Session, setup: Setup, plan: HostPlan) -> Started:
    """Install the files, and start the units. A change is tested with a backup. Raises the errors of `start`."""
    local = _Installation(session, setup)
    deployment = _deployment(setup, local.text, str(local.state), plan.key_services)
    make_parents(session.disk, local.file)
    local.alerts.save(local.state, session)
    if local.text != local.old_text:
        if local.old_text is not None:
            previous = secret_directory(local.file, local.state) / "backstay.toml.previous"
            prepare_secret_directory(previous.parent, local.state)
            rewrite(session.disk, previous, local.old_text.encode(), mode=0o600)
        rewrite(session.disk, local.file, local.text.encode())
    local.variables_file.deploy(needed_variables(deployment, setup.variables), session)
    units = local.units(SilentReporter())
    replaced = install(units, local.root / UNITS, local.state, session.disk)
    if plan.changes_anything:
        RunJournal(local.state, deployment.cluster, session.disk).request()
    session.watch().begin("starting the backups", None)
    first = start(f"{deployment.name}.service", enabled_units(units), _systemd(local.root), replaced)
    return Started(output=first.printed, has_warnings=first.has_warnings)


class _Installation:
    """A `Setup` on this host. `text` is what its backstay.toml will contain."""

    def __init__(self, session: Session, setup: Setup) -> None:
        self._session = session
        self._setup = setup
        self.root = host_root(session.environment)
        self.file = self.root / SYSTEM_CONFIGURATION.relative_to("/")
        # `_adapted_text` loads the file, and so reports a wrong encoding.
        self.old_text = self.file.read_bytes().decode("utf-8-sig", "replace") if file_status.exists(self.file) else None
        adapted = self._adapted_text()
        self.keeps_own_file = adapted is None
        self.text = adapted or self.old_text or ""
        configuration, self.cluster = _parse(self.text, setup.cluster)
        self._configuration = configuration
        self.variables_file = VariablesFile(self.root, self.cluster.name)
        self.variables = self.variables_file.after_deploying(setup.variables)
        self.access = Access.from_arguments((), {**session.environment, **self.variables}).of(configuration)
        self.state = self.access.state_directory
        receivers = with_known_values(configuration.receivers, {} if self.keeps_own_file else setup.receivers)
        self.alerts = plan_alert_files(receivers, secret_directory(self.file, self.state))
        self.text = replace_receivers(self.text, self.alerts.settings)

    def units(self, reporter: Reporter) -> Mapping[str, str]:
        """They keep the options of the installed ones, and `reporter` is told so. The state directory is that of the keys."""
        program = tuple(program_of(sys.argv, sys.executable))
        wanted = UnitOptions(program, str(self.file), str(self.state), self._setup.metrics_dir)
        installed = installed_options(self.cluster.name, self.root / UNITS)
        options = with_installed(wanted, installed, self._configuration, reporter)
        deployment = _deployment(replace(self._setup, metrics_dir=options.metrics_dir), self.text, str(self.state), ())
        identity = PurePosixPath(options.identity) if options.identity else None
        return systemd_units(deployment, program, configuration=PurePosixPath(self.file), identity=identity)

    @contextmanager
    def open(self, name: str, *, read_only: bool = False) -> Iterator[tuple[Repository, WriterState]]:
        location = self.cluster.places[name]
        try:
            if self._has_moved(name):
                adopt_copy(location, self.access)
            with opened_repository(location, self.access, self._session, read_only=read_only) as repository:
                yield repository, state_of(self.access, repository)
        except (errors.RepositoryMissing, errors.StorageAbsent) as problem:
            raise problem.restated(
                f"this host does not find the repository {name}",
                where=problem.where,
                next_step="all hosts need the same repositories: mount the share at the same path, or use a bucket",
            ) from problem

    def _has_moved(self, name: str) -> bool:
        """Whether this host's backstay.toml still has another location for the repository `name`."""
        installed = load(self.file).repositories.get(name) if self.old_text is not None else None
        return installed is not None and installed.location != self.cluster.places[name]

    def _adapted_text(self) -> str | None:
        """The given backstay.toml, with the certificates of this host. None if the host must keep its own file."""
        text = self._setup.configuration
        new, cluster = _parse(text, self._setup.cluster)
        installed = load(self.file).clusters if self.old_text is not None else {}
        if installed.keys() - new.clusters.keys():
            return None
        own = {name: own_connection(each, installed.get(name), self.root) for name, each in new.clusters.items()}
        with suppress(ValueError):  # if the text cannot be edited, the missing files are reported below
            text = with_values(text, own)
        missing = missing_files(_parse(text, cluster.name)[1])
        if missing and not installed:
            raise errors.HostsDiffer(
                f"backstay.toml names {missing[0]}, which this host does not have",
                why="backstay has found no other certificate for this etcd there",
                next_step=f"give this host its own {SYSTEM_CONFIGURATION}, with its endpoint and certificates, and run the "
                "command again",
            )
        return None if missing else text


def _systemd(root: Path) -> systemd.Systemd:
    manager = systemd.running_systemd() if root == Path("/") else None
    if manager is None:
        raise errors.HostRefused("systemd does not run on this host", next_step="leave this host out of --hosts")
    return manager
