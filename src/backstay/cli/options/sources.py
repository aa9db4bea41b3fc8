"""Options for opening a SOURCE, shared by all commands that read keys or objects.

`@source_options` adds the connection options, --at, --cluster, --identity and others, and passes `sources: Sources` to
the command. Use `with sources.open(source, reporting)` to obtain a `backstay.sources.Source`.
"""

from pathlib import Path

import click

from backstay.cli import invocation
from backstay.cli.grammar import Option
from backstay.cli.options.backup_arguments import ASKED_STATE
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import ask_password, connection_options, given_reporting
from backstay.cli.output.reporter import Reporting
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.default_repository import configured_repositories, name_as_source, repository_of
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
lazy from backstay.cli.options.packed_snapshots import adopt_log_parameter, source_wal_dir_parameter

BACKUP = "Selecting a backup in a repository"


def source_options(function: CommandBody) -> CommandBody:
    """Add the options for opening a SOURCE to a command, which receives them as its `sources` argument."""

    parameters = [
        adopt_log_parameter(),
        source_wal_dir_parameter(),
        Option(["--at"], default="", metavar="BACKUP", section=BACKUP,
               help="The restore point in a repository or directory: latest (the latest backup), a tag, an ID, a "
               "revision, a time, or before-delete:KEY. Default: the most recent data, including archived changes."),
        Option(["--cluster"], default="", metavar="NAME", section=BACKUP, help="Use only backups of this cluster."),
        Option(["--cache"], default="", metavar="DIR|none", section=BACKUP,
               help="The directory in which encrypted objects from remote repositories are cached. Default: "
               "~/.cache/backstay."),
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
    sources = Sources(
        connection,
        access,
        at,
        cluster,
        cache,
        adopt_log,
        source_wal_dir,
        complete=ask_password,
        may_pin=not (dry_run or plan_only),
        on_omission=invocation.current().note_omission,
    )
    asked = click.get_current_context().meta.get(ASKED_STATE)
    if asked is None:
        return sources
    return sources.of_all_copies(at or asked.at, given_reporting(), accepts_older=asked.accepts_older)


def implied_source(sources: Sources, reporting: Reporting, option: str, at: str) -> tuple[str, Sources]:
    """Select a repository from backstay.toml when the user has omitted the option that specifies the source.

    Return the repository that has the best restore point for `at`, together with the updated source settings. If no
    repository is configured, raise `click.UsageError` to report `option` as missing.
    """
    access = sources.access
    if not (repositories := configured_repositories(access.config, access.environment)):
        raise click.MissingParameter(ctx=click.get_current_context(), param_hint=repr(option), param_type="option")
    default = name_as_source(repository_of(at, repositories, access, sources.cluster))
    sources = sources.of_all_copies(at, reporting, accepts_older=False)
    return sources.in_best_copy(default), sources
