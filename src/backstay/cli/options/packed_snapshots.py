"""Options for opening a compressed or encrypted snapshot.

* `@unpacking_options` adds --identity, --adopt-log and --source-wal-dir, and passes them to the command as its
  `unpacking` argument. The private key can also be set in BACKSTAY_IDENTITY, either as a file path or as the key
  itself.
* `@adopt_log_option` adds only --adopt-log, for commands that use `repository_options`.
* `@downloading("file")` converts a path or bucket URL to a local `Path`. It must be placed directly above the function.

Commands that can also open a repository get these settings from `Access.unpacking`, which reads the same --identity
option.
"""

import functools
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack, nullcontext
from pathlib import Path
from typing import Any

import click

from backstay.cli import invocation
from backstay.cli.grammar import Option, SwitchOption
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.output.reporter import Reporting
from backstay.resolve.identities import unpacking_with
from backstay.snapshot.opened import OpenedStore, Unpacking
lazy from backstay.resolve.buckets import local_snapshot
lazy from backstay.resolve.folders import chosen_snapshot, needs_choice
lazy from backstay.resolve.repositories import Access

SOURCE = "Source"


def adopt_log_parameter() -> Option:
    """Return the --adopt-log option."""
    help_text = (
        "When reading a data directory, also apply WAL entries that are not marked as committed. `backstay recover` "
        "does this by default if the WAL is intact."
    )
    return SwitchOption(["--adopt-log"], default=False, section=SOURCE, help=help_text)


def source_wal_dir_parameter() -> Option:
    """Return the --source-wal-dir option."""
    return Option(
        ["--source-wal-dir"],
        type=click.Path(path_type=Path, readable=False),
        metavar="DIR",
        section=SOURCE,
        help="The WAL directory (etcd's --wal-dir) to use when reading a data directory. By default, it is read from "
        "the etcd manifest or systemd unit on this host.",
    )


def adopt_log_option(function: CommandBody) -> CommandBody:
    """Add the --adopt-log option to a command, which receives it as `adopt_log`."""
    return attach(function, [adopt_log_parameter()])


def log_options(function: CommandBody) -> CommandBody:
    """Add --adopt-log and --source-wal-dir to a command that uses `repository_options`. The command receives both
    values as arguments.
    """
    return attach(function, [adopt_log_parameter(), source_wal_dir_parameter()])


def unpacking_options(function: CommandBody) -> CommandBody:
    """Add --identity and the WAL options to a command that reads a snapshot. The command receives them as its
    `unpacking` argument.
    """

    parameter = Option(
        ["--identity", "-i"],
        multiple=True,
        metavar="FILE",
        help="A key file for decrypting input that was encrypted with `age`; may be repeated.",
    )
    parameters = [parameter, adopt_log_parameter(), source_wal_dir_parameter()]
    return attach(function, parameters, Family("unpacking", _unpacking))


def _unpacking(*, identity: tuple[str, ...], adopt_log: bool, source_wal_dir: Path | None) -> Unpacking:
    environment = invocation.current().environment
    return unpacking_with(identity, environment, adopt_log=adopt_log, source_wal_dir=source_wal_dir)


def downloading(*names: str, chooses: bool = False) -> Callable[[CommandBody], CommandBody]:
    """Return a decorator that converts a command's snapshot parameters, listed in `names`, to local paths. A snapshot
    in a bucket is downloaded and kept until the command finishes.

    Set `chooses` to also accept a directory, from which the latest valid snapshot is selected. This requires the
    command to have an `unpacking` argument.
    """

    def decorate(function: CommandBody) -> CommandBody:
        @functools.wraps(function)
        def with_paths(**values: Any) -> int | None:
            with ExitStack() as downloads:
                for name in names:
                    if chooses and values[name] is not None and needs_choice(values[name]):
                        values[name] = chosen_snapshot(values[name], values["unpacking"], _reporting(values))
                    if values[name] is not None:
                        values[name] = downloads.enter_context(_local(values[name], values))
                return function(**values)

        return with_paths

    return decorate


def _reporting(values: Mapping[str, Any]) -> Reporting:
    reporting: Reporting = values["reporting"] if "reporting" in values else values["call"].reporting
    return reporting


def _local(text: str, values: Mapping[str, Any]) -> AbstractContextManager[Path]:
    if "://" not in text:
        return nullcontext(Path(text))
    access = Access.from_arguments((), invocation.current().environment)
    return local_snapshot(text, access, _reporting(values).watch(), values.get("scratch"))


def report_opening_findings(store: OpenedStore, reporting: Reporting) -> None:
    """Print a warning for each WAL problem that was found while opening a data directory. This is for commands that
    would not otherwise show these problems.
    """
    for finding in store.findings:
        reporting.warn(finding.sentence, code=finding.code)
