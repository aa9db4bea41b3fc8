"""The commands with which a new machine makes backups again. A backup has backstay.toml, but no signing key and no timer.

`recover` does not run them: the machine may be a spare for a rehearsal, which must not write to the repositories of production.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.backups.deploy.environment import storage_variables
from backstay.config.model import Cluster, Form
from backstay.crypto.signatures import SigningKey, read_signing_keys
from backstay.errors.suggest import OWN, Command, advice, fragment, suggest
from backstay.host import Host
from backstay.resolve.recovery.configured_backups import host_configuration
from backstay.resolve.repositories import Access
from backstay.runtime.workers import outcome


def setup_reminders(access: Access, host: Host) -> list[str]:
    """What a person has to run on the new `host`, a line for each command."""
    located = outcome(lambda: host_configuration(access.config, access.environment, host))
    if located is None or isinstance(located, errors.BackstayError):
        task = (
            "unless a CronJob makes the backups, copy backstay.toml to /etc/backstay, and run "
            "`sudo backstay admit NAME --root-key KIT` for each repository, then `sudo backstay deploy systemd --start`"
        )
        return [advice(task)]
    _, configuration = located
    commands = (command for cluster in configuration.clusters.values() for command in setup_commands(cluster, access))
    return [f"to make backups again, run `{command}`" for command in commands]


def setup_commands(cluster: Cluster, access: Access) -> list[Command]:
    """`admit` for each repository, then `deploy systemd`. The kits are looked for beside the identities of `access`."""
    schemes = {entry.location.partition("://")[0] for entry in cluster.repositories}
    variables = sorted(name for scheme in schemes for name in storage_variables(scheme, access.environment))
    sudo = fragment("sudo --preserve-env={} ", ",".join(variables)) if variables else fragment("sudo ")
    names = [entry.name for entry in cluster.repositories if entry.form is Form.REPOSITORY]
    given = [path for path in map(Path, access.identity_files) if path.is_file()]
    admit = [suggest(OWN, "backstay admit {} --root-key {}", name, _kit(name, names, given)) for name in names]
    deploy = suggest(OWN, "backstay deploy systemd {} --start", cluster.name)
    return [fragment("{}{}", sudo, command) for command in (*admit, deploy)]


def root_keys_in(identities: Iterable[str]) -> list[SigningKey]:
    """The root keys in the texts of these identities. Only a recovery kit has one."""
    keys: list[SigningKey] = []
    for text in identities:
        with suppress(errors.SigningKeyInvalid):
            keys += read_signing_keys(text, "--identity")
    return keys


def _kit(repository: str, repositories: Sequence[str], identities: Sequence[Path]) -> Path:
    usual = Path(f"recovery-{repository}.txt")  # as `config init` names it
    candidates = [path.parent / usual for path in identities]
    if len(repositories) == 1:
        candidates += (path for path in identities if root_keys_in([path.read_text(errors="replace")]))
    return next((path.absolute() for path in candidates if path.is_file()), usual)
