"""The options for opening a SOURCE, for every command that reads keys or objects.

@source_options                        -> sources: Sources     (connection, --at, --cluster, --identity, ...)
with sources.open(source, reporting) as opened:                 a `backstay.sources.Source`
"""

from __future__ import annotations

from pathlib import Path

from backstay.cli.grammar import Option
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.packed_snapshots import adopt_log_parameter, source_wal_dir_parameter
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import ask_password, connection_options
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources

BACKUP = "Source in a repository"


def source_options(function: CommandBody) -> CommandBody:
    """Add the options for opening a SOURCE; the function gets `sources`."""

    parameters = [
        adopt_log_parameter(),
        source_wal_dir_parameter(),
        Option(["--at"], default="", metavar="BACKUP", section=BACKUP,
               help="For a repository, which backup: latest, a tag, an id, a revision, a time, before-delete:KEY."),
        Option(["--cluster"], default="", metavar="NAME", section=BACKUP, help="For a repository: only backups of this cluster."),
        Option(["--cache"], default="", metavar="DIR|none", section=BACKUP,
               help="The directory for cached (still encrypted) objects of remote repositories. Default: ~/.cache/backstay."),
    ]  # fmt: skip
    return connection_options(repository_options(attach(function, parameters, Family("sources", _sources))))


def _sources(
    *,
    connection: ConnectionSettings,
    access: Access,
    at: str,
    cluster: str,
    cache: str,
    adopt_log: bool,
    source_wal_dir: Path | None,
    dry_run: bool = False,
    plan_only: bool = False,
) -> Sources:
    return Sources(
        connection,
        access,
        at,
        cluster,
        cache,
        adopt_log,
        source_wal_dir,
        complete=ask_password,
        may_pin=not (dry_run or plan_only),
    )
