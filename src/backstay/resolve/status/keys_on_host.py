"""Notes the secret keys that are still beside backstay.toml, where `config init` has written them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from backstay.config.model import Cluster
from backstay.errors.findings import Finding, Severity, declare

KEYS_ON_HOST = declare(
    "keys-on-host",
    Severity.NOTE,
    "Secret keys are still beside backstay.toml. An intruder on this host can read every backup, and if the host is lost, its "
    "keys are lost with it.",
    "move them to another machine. A command that needs a key asks for it, or reads it from a pipe with `--identity -`",
)


def keys_on_host(cluster: Cluster, configuration_file: Path) -> Iterator[Finding]:
    """One note about all such files. They are not read."""
    directory = configuration_file.resolve().parent  # /etc/backstay may have only a link
    names = {"operator.key", "recovery-kit.txt", "new-keys/operator.key", "new-keys/recovery-kit.txt"}
    names.update(f"recovery-{entry.name}.txt" for entry in cluster.repositories)
    names.update(entry.identity.name for entry in cluster.repositories if entry.identity is not None)
    if found := sorted(name for name in names if os.path.isfile(directory / name)):
        yield KEYS_ON_HOST.at(f"beside {configuration_file.name}", ", ".join(found))
