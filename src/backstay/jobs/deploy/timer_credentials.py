"""Saves the storage credentials used by `config init` and `config add` so that scheduled backups can use them."""

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.deploy.environment import needed_variables, storage_variables
from backstay.backups.deploy.installed_options import installed_options
from backstay.backups.deploy.systemd_install import UNITS
from backstay.blobs.location import parse_location
from backstay.config.model import Cluster, Configuration
from backstay.durable import LocalDisk
from backstay.jobs.deploy.deployments import deployment_from
from backstay.jobs.deploy.unit_variables import VariablesFile
from backstay.resolve.repositories import Access
from backstay.resolve.saved_credentials import CREDENTIALS, own_variable
from backstay.resolve.storage_credentials import has_login, reaches, with_own_credentials
from backstay.runtime.machine import SYSTEM_CONFIGURATION
from backstay.telemetry import Reporter


def access_to_new_location(access: Access, configuration: Configuration, cluster: Cluster, name: str) -> Access:
    """Return the repository access settings for a command that adds the repository `name` to backstay.toml.
    `configuration` must already include the new repository.
    """
    access = access.of(configuration)
    saved = replace(access, environment={}, recovered_root=access.root).unit_environment(cluster.name)
    access = with_own_credentials(access, name, cluster.places[name], saved)
    return replace(access, environment=access.unit_environment(cluster.name))


class TimerCredentials:
    """The credentials that were passed to this command and that the scheduled backups of `cluster` also need. `config`
    is the path of the configuration file, and `configuration` is its new content.

    A machine that does not take backups yet may be an operator's laptop. The credentials are normally saved there only
    if the command sets it up for backups (`sets_up`) or the credentials file already exists.
    """

    def __init__(
        self, config: Path, configuration: Configuration, cluster: Cluster, access: Access, *, sets_up: bool = True
    ) -> None:
        self._cluster = cluster
        self._access = access.of(configuration)
        deployment = deployment_from(configuration, cluster)
        self._given = needed_variables(deployment, access.environment)
        self._file = VariablesFile(access.root, cluster.name)
        in_use = _configuration_in_use(cluster.name, access.root)
        if in_use:  # A trial configuration must not affect the production backups.
            is_own = os.path.realpath(in_use) == os.path.realpath(config)
        else:
            journal = RunJournal(self._access.state_directory, cluster.name, LocalDisk())
            is_own = sets_up or os.path.exists(self._file.path) or bool(journal.load().copies)
        self._may_save = bool(self._given) and is_own and self._file.is_writable

    @property
    def unsaved(self) -> tuple[str, ...]:
        """The names of the environment variables that this command cannot save. The command that the operator runs next
        still needs these variables, so they must be passed to it through sudo.
        """
        return () if self._may_save else tuple(self._given)

    def conflict(self) -> errors.BackstayError | None:
        """Return an error if saving this shell's credentials would lock scheduled backups out of a repository.

        The shell's credentials are merged with those already saved. It is an error if the merged set cannot access a
        repository that one of the two sets can access on its own.
        """
        if not self._may_save:
            return None
        saved = self._file.read()
        future = self._file.after_extending(self._given)
        for name, location in self._cluster.places.items():
            scheme = parse_location(location).scheme
            others = [variables for variables in (self._given, saved) if _has_other_login(scheme, variables, future)]
            if others and not self._reaches(location, future) and any(self._reaches(location, one) for one in others):
                example = own_variable(CREDENTIALS[scheme][0], name)
                return errors.StorageDenied(
                    f"scheduled backups would be unable to access {name}",
                    where=str(self._file.path),
                    why=f"scheduled backups read the credentials for every {scheme}:// repository from this file, but "
                    "its settings differ from those in your current environment",
                    next_step=f"set separate credentials for {name} in environment variables such as {example}, or "
                    "allow the saved access key to use this repository. Specify the endpoint or region in the "
                    "repository URL, as in `s3://BUCKET?endpoint=URL`",
                )
        return None

    def save(self, reporter: Reporter) -> None:
        """Save the credentials if permitted, and report where they are stored."""
        if not self._may_save:
            return
        if self._file.after_extending(self._given) == self._file.read():
            reporter.note(f"backups will use the existing credentials in {self._file.path}")
        self._file.extend(self._given, reporter)

    def _reaches(self, location: str, variables: Mapping[str, str]) -> bool:
        unrelated = {name: text for name, text in self._access.environment.items() if name not in self._given}
        return reaches(location, replace(self._access, environment={**unrelated, **variables}))


def _configuration_in_use(cluster: str, root: Path) -> str:
    """Return the path of the backstay.toml that the installed units use, or else the system-wide file that `run` may be
    using. Return "" if there is neither.
    """
    system = root / SYSTEM_CONFIGURATION.relative_to("/")
    return installed_options(cluster, root / UNITS).config or (str(system) if os.path.exists(system) else "")


def _has_other_login(scheme: str, variables: Mapping[str, str], future: Mapping[str, str]) -> bool:
    return has_login(scheme, variables) and storage_variables(scheme, variables) != storage_variables(scheme, future)
