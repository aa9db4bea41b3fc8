"""Installs backstay.toml, the credentials and the systemd units on one host for `deploy systemd --start`."""

import difflib
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path, PurePosixPath

from backstay import errors
from backstay.backups.agent.alert_references import is_secret
from backstay.backups.deploy.deployment import Deployment, deployment_name
from backstay.backups.deploy.environment import needed_variables
from backstay.backups.deploy.installed_options import UnitOptions, installed_options, with_installed
from backstay.backups.deploy.systemd import systemd_units
from backstay.backups.deploy.systemd_install import UNITS, changed_units, link_configuration
from backstay.blobs.location import parse_location
from backstay.config.model import Cluster, Configuration
from backstay.config.parser import load, read
from backstay.config.template import with_values
from backstay.durable import LocalDisk, rewrite
from backstay.durable.atomic_write import make_parents
from backstay.durable.state_directory import StateDirectory
from backstay.jobs.deploy.alert_files import plan_alert_files, protect_receivers, replace_receivers, with_known_values
from backstay.jobs.deploy.credential_changes import (
    CredentialPlan,
    CredentialRequest,
    Storage,
    plan_credentials,
)
from backstay.jobs.deploy.deployments import deployment_from
from backstay.jobs.deploy.host_repositories import HostRepositories, remembered_locations
from backstay.jobs.deploy.own_connection import missing_files, own_connection
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.resolve.host_root import host_root
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.saved_credentials import CREDENTIALS, for_storage, own_variables
from backstay.resolve.secret_directory import prepare_secret_directory, secret_directory
from backstay.resolve.storage_credentials import has_login, reaches, without_storage_variables
from backstay.runtime import file_status, machine
from backstay.runtime.child_processes import program_of
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.telemetry import Reporter


@dataclass(frozen=True, slots=True, kw_only=True)
class InPlace:
    """The settings of a local deployment whose systemd units read the configuration `file` from its original path."""

    file: Path
    installed_file: Path
    state: Path
    unit_directory: Path
    units: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """The configuration and credentials that `deploy` installs on each host.

    * `configuration` is the text of backstay.toml.
    * `variables` and `fallback` contain the credentials as environment variables (see `CredentialRequest`).
    * `receivers` contains the contents of the files that the `alert` setting refers to, keyed by path.
    """

    configuration: str = field(repr=False)
    cluster: str = ""
    metrics_dir: str | None = None
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    fallback: Mapping[str, str] = field(default_factory=dict, repr=False)
    receivers: Mapping[str, str] = field(default_factory=dict, repr=False)
    key_services: tuple[str, ...] = ()
    in_place: InPlace | None = None

    def parsed(self, text: str = "") -> tuple[Configuration, Cluster]:
        """Parse the configuration and return it with the selected cluster. Pass `text` to parse a host-specific
        configuration instead.
        """
        configuration = read((text or self.configuration).encode()).require(SYSTEM_CONFIGURATION.name)
        return configuration, named_cluster(configuration, self.cluster, SYSTEM_CONFIGURATION)

    def deployment(self, text: str = "", *, state: str = "") -> Deployment:
        """Return the cluster's deployment, including the key management services for which it needs credentials."""
        deployment = deployment_from(
            *self.parsed(text),
            text or self.configuration,
            state=state,
            metrics=self.metrics_dir or "",
            default_state=machine.system_state(),
        )
        return replace(deployment, credentials=(*deployment.credentials, *self.key_services))


class Installation:
    """Installs a deployment on this host. The `text` attribute contains the backstay.toml to be installed."""

    def __init__(self, setup: Setup, environment: Mapping[str, str], reporter: Reporter) -> None:
        self._setup = setup
        # Ignore the storage-related environment variables of this shell, because the systemd units will not inherit
        # them.
        self._environment = without_storage_variables(environment)
        self._reporter = reporter
        in_place = setup.in_place
        self.root = host_root(environment)
        self._system_file = self.root / SYSTEM_CONFIGURATION.relative_to("/")
        self._file = in_place.file if in_place else self._system_file
        self.unit_directory = in_place.unit_directory if in_place else self.root / UNITS
        self._installed = load(self._file) if file_status.exists(self._file) else None
        self._old_text = None if self._installed is None else self._file.read_bytes().decode("utf-8-sig")
        adapted = setup.configuration if in_place else self._adapted_text()
        self.keeps_own_file = adapted is None
        text = adapted or self._old_text or ""
        self._configuration, self.cluster = setup.parsed(text)
        self.state = self._access({}).state_directory
        self.variables_file = VariablesFile(self.root, self.cluster.name)
        receivers = with_known_values(self._configuration.receivers, {} if self.keeps_own_file else setup.receivers)
        self.alerts = plan_alert_files(receivers, secret_directory(self._file, self.state))
        self.text = replace_receivers(text, self.alerts.settings)

    @cached_property
    def storages(self) -> list[Storage]:
        """The cluster's repositories. Each entry indicates whether the repository is at a new location that cannot be
        opened with the saved credentials.
        """
        return [
            Storage(name, parse_location(location).scheme, self._is_locked_out(name))
            for name, location in self.cluster.places.items()
        ]

    @cached_property
    def credentials(self) -> CredentialPlan:
        """The planned environment variables for the systemd units."""
        deployment = self._setup.deployment(self.text)
        dropped = (place for name, place in self._remembered.items() if name not in self._configuration.repositories)
        request = CredentialRequest(
            saved=self.variables_file.read(),
            given=needed_variables(deployment, self._setup.variables),
            fallback=needed_variables(deployment, self._setup.fallback),
            storages=self.storages,
            configured=self._configuration.repositories,
            key_services=self._setup.key_services,
            dropped_schemes={parse_location(place).scheme for place in dropped},
            is_first=self._is_first,
        )
        return plan_credentials(request)

    @cached_property
    def access(self) -> Access:
        """The repository access settings that the systemd units will have once the planned credentials are installed."""
        return self._access(self.credentials.variables)

    @cached_property
    def repositories(self) -> HostRepositories:
        """The cluster's repositories, accessed with the planned credentials."""
        return HostRepositories(self.cluster, self.access, self._remembered, self._reporter)

    def units(self, reporter: Reporter) -> Mapping[str, str]:
        """Generate the systemd units. Installed options are normally preserved and reported through `reporter`."""
        if self._setup.in_place is not None:
            return self._setup.in_place.units
        program = tuple(program_of(sys.argv, sys.executable))
        wanted = UnitOptions(program, str(self._file), str(self.state), self._setup.metrics_dir)
        installed = installed_options(self.cluster.name, self.unit_directory)
        options = with_installed(wanted, installed, self._configuration, reporter)
        setup = replace(self._setup, metrics_dir=options.metrics_dir, key_services=())
        identity = PurePosixPath(options.identity) if options.identity else None
        deployment = setup.deployment(self.text, state=str(self.state))
        return systemd_units(deployment, program, configuration=PurePosixPath(self._file), identity=identity)

    def changed_files(self, units: Mapping[str, str]) -> dict[str, str]:
        """Return the files that would be written, each with its unified diff. New files and secret files have no diff."""
        files = {}
        if self.text != self._old_text:
            files[self._shown(self._file)] = _diff(self._without_secrets(self._old_text or ""), self.text)
        if self._setup.in_place is not None and (deployed := _text_of(self._deployed_copy)) != self.text:
            files[str(self._deployed_copy)] = _diff(deployed, self.text)
        files |= dict.fromkeys(map(str, self.alerts.new), "")
        if self.credentials.variables != self.variables_file.read():
            files[self._shown(self.variables_file.path)] = ""
        for name in changed_units(units, self.unit_directory, self.state):
            file = self.unit_directory / name
            files[self._shown(file)] = _diff(_text_of(file), units[name])
        return files

    def move_to(self, found: list[str], now: datetime) -> None:
        """Record the locations of the repositories in `found`, and write a forwarding note at the old location of each
        one that has moved.
        """
        saved = self.variables_file.read()
        for name in found:
            self.repositories.leave_forwarding(name, self._access(for_storage(saved, name)), now)
        self.repositories.remember(found)

    @property
    def is_unfinished(self) -> bool:
        """Whether an earlier `deploy` may have been interrupted after writing files but before starting the units."""
        return file_status.exists(self._unfinished_marker)

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Mark the deployment as unfinished while the `with` block runs, and clear the marker once the units have
        started. If the deployment is interrupted, the marker tells the next `deploy` to complete it.
        """
        self.state.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._unfinished_marker.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        rewrite(LocalDisk(), self._unfinished_marker, b"", mode=0o600)
        try:
            yield
        except errors.FirstBackupFailed:  # This error is raised after the units have started.
            self._unfinished_marker.unlink(missing_ok=True)
            raise
        self._unfinished_marker.unlink(missing_ok=True)

    @property
    def _unfinished_marker(self) -> Path:
        return StateDirectory(self.state).cluster(self.cluster.name).unfinished_deployment

    def write_settings(self) -> None:
        """Write backstay.toml, the alert receivers and the credentials."""
        # Compute the credentials first, because they depend on files that are about to change.
        credentials = self.credentials
        if self._setup.in_place is not None:
            protect_receivers(self._file, self.state, self._reporter)
            link_configuration(self._setup.in_place.installed_file, self._system_file, self._reporter)
            if _text_of(self._deployed_copy) != self.text:
                self.state.mkdir(mode=0o700, parents=True, exist_ok=True)
                rewrite(LocalDisk(), self._deployed_copy, self.text.encode(), mode=0o600)
        else:
            self._write_configuration()
        self.variables_file.deploy(credentials.variables, self._reporter)

    def _write_configuration(self) -> None:
        disk = LocalDisk()
        make_parents(disk, self._file)
        self.alerts.save(self.state, self._reporter)
        if self.text == self._old_text:
            return
        if self._old_text is not None:
            previous = secret_directory(self._file, self.state) / "backstay.toml.previous"
            prepare_secret_directory(previous.parent, self.state)
            rewrite(disk, previous, self._old_text.encode(), mode=0o600)
        rewrite(disk, self._file, self.text.encode())

    @property
    def _deployed_copy(self) -> Path:
        """The path of a copy of the last deployed configuration. If the units read the original file directly, this
        copy is used to detect whether that file has been edited since.
        """
        return StateDirectory(self.state).installed_units / f"{deployment_name(self.cluster.name)}.toml"

    @cached_property
    def _is_deployed(self) -> bool:
        state = StateDirectory(self.state)
        directories = (self.unit_directory, state.installed_units, state.removed_units)
        return any(file_status.exists(one / f"{deployment_name(self.cluster.name)}.service") for one in directories)

    @property
    def _is_first(self) -> bool:
        return self.variables_file.is_initial or not self._is_deployed

    @cached_property
    def _remembered(self) -> dict[str, str]:
        """The previous repository locations. Earlier releases recorded them only in the installed backstay.toml, so
        that file is read too.
        """
        is_copied = self._is_deployed and self._setup.in_place is None
        installed = self._installed.clusters.get(self.cluster.name) if is_copied and self._installed else None
        return {**(installed.places if installed else {}), **remembered_locations(self._access({}), self.cluster)}

    def _is_locked_out(self, name: str) -> bool:
        location = self.cluster.places[name]
        scheme = parse_location(location).scheme
        if self._is_first or scheme not in CREDENTIALS or self._remembered.get(name) == location:
            return False
        if has_login(scheme, own_variables(self._setup.variables, name)):
            return False
        offers: Sequence[Mapping[str, str]] = (
            self._setup.variables,
            self._setup.fallback,
            own_variables(self._setup.fallback, name),
        )
        is_offered = any(has_login(scheme, offer) for offer in offers)
        return is_offered and not reaches(location, self._access(self.variables_file.read()))

    def _access(self, variables: Mapping[str, str]) -> Access:
        state = str(self._setup.in_place.state) if self._setup.in_place else ""
        environment = {**self._environment, **variables}
        return Access.from_arguments((), environment, state_directory=state).of(self._configuration)

    def _shown(self, file: Path) -> str:
        is_below_root = self._setup.in_place is None and file.is_relative_to(self.root)
        return str("/" / file.relative_to(self.root) if is_below_root else file)

    def _without_secrets(self, text: str) -> str:
        if self._installed is None or not any(map(is_secret, self._installed.receivers)):
            return text
        return replace_receivers(text, ["file:/secrets-not-shown"])

    def _adapted_text(self) -> str | None:
        """Return the supplied backstay.toml adapted to this host's certificates, or None if the host must keep its
        existing file.
        """
        text = self._setup.configuration
        new, _ = self._setup.parsed()
        installed = self._installed.clusters if self._installed is not None else {}
        if installed.keys() - new.clusters.keys():
            return None
        own = {name: own_connection(each, installed.get(name), self.root) for name, each in new.clusters.items()}
        # A failed edit can be ignored, because the check below reports any files that are missing as a result.
        with suppress(ValueError):
            text = with_values(text, own)
        missing = missing_files(self._setup.parsed(text)[1])
        if missing and not installed:
            raise errors.HostsDiffer(
                f"backstay.toml refers to {missing[0]}, which does not exist on this host",
                why="no other certificate for this etcd was found on the host",
                next_step=f"create a separate {SYSTEM_CONFIGURATION} on this host that specifies the local etcd "
                "endpoint and certificates, then run the command again",
            )
        return None if missing else text


def _text_of(file: Path) -> str:
    return file.read_bytes().decode(errors="replace") if file_status.exists(file) else ""


def _diff(old: str, new: str) -> str:
    lines = list(difflib.unified_diff(old.splitlines(), new.splitlines(), n=1, lineterm=""))
    return "\n".join(lines[2:]) if old else ""
