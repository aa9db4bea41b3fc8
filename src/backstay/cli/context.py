r"""Provides the `own_command` decorator, which turns a function into a command. The function receives a `Call` in
addition to its own options, and its docstring becomes the help text.

    @own_command(examples="backstay tidy DIR", changes=True)
    @click.argument("directory", type=click.Path(path_type=Path))
    def command(call: Call, *, directory: Path) -> None:
        found = plan(directory, call.now())
        if not call.dry_run:
            remove(found)
        call.show({"files": found}, lambda: "\n".join(found))

Commands that operate on a repository use `repository_command` from `options/repository.py` instead, and receive a
`RepositoryCall`.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.command_groups import Command, command_of
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import Format, dry_run_option, output_options, reporting_options, yes_option
from backstay.cli.output.reporter import Reporting
from backstay.runtime.clock import SystemClock
lazy from backstay.cli.output.result import show
lazy from backstay.telemetry.progress import Progress


class Call:
    """The context of a command invocation: output format, messages and progress, clock, and whether changes are
    allowed.

    The `dry_run` argument is None for read-only commands, which do not have a --dry-run option.
    """

    def __init__(
        self,
        reporting: Reporting,
        output: Format = Format.TABLE,
        dry_run: bool | None = None,
        yes: bool = False,
    ) -> None:
        self.reporting = reporting
        self.output = output
        self.dry_run = bool(dry_run)
        self.is_change = dry_run is False
        self.yes = yes
        self.clock = SystemClock()

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables of this invocation. Commands must use this instead of `os.environ`."""
        return invocation.current().environment

    def now(self) -> datetime:
        """Return the current time in UTC."""
        return self.clock.now()

    def show(self, value: object, table: Callable[[], str]) -> None:
        """Print a command's result: `value` for JSON or YAML output, otherwise the text returned by `table`."""
        show(value, self.output, table)

    @contextmanager
    def progress(self) -> Iterator[Progress]:
        """Show progress on stderr during the `with` block."""
        progress = self.reporting.watch()
        try:
            yield progress
        finally:
            progress.finish()

    def confirm(self, question: str) -> None:
        """Ask the user for confirmation unless --yes was specified. Raise `Interrupted` if the user declines or does
        not respond.
        """
        if self.yes:
            return
        try:
            click.confirm(question, abort=True, err=True)
        except click.Abort:
            raise errors.Interrupted(
                "cancelled because you did not confirm with yes",
                next_step="" if sys.stdin.isatty() else "run the command again; add --yes to run it non-interactively",
            ) from None


def own_command(
    *, examples: str, changes: bool = False, asks: bool = False, prints: bool = True, cls: type[Command] = Command
) -> Callable[[CommandBody], Command]:
    """Return a decorator that turns a function into a command. The function's first parameter is `call: Call`, followed
    by its options and arguments.

    `examples` contains command lines that are shown verbatim in the help. `changes` adds --dry-run, `asks` adds --yes,
    and `prints` adds --output. Set `prints` to False if the command defines its own --output.
    """

    def decorate(function: CommandBody) -> Command:
        return command_of(cls, examples=examples)(
            with_call(function, Call if prints else _call_without_output, changes=changes, asks=asks, prints=prints)
        )

    return decorate


def with_call(
    function: CommandBody, make: Callable[..., Call], *, changes: bool, asks: bool, prints: bool = True
) -> CommandBody:
    """Add the options common to all commands. When the command runs, the factory `make` combines their values into a
    `Call`, which the command receives as its `call` argument.
    """
    function = attach(function, [], Family("call", make))
    if asks:
        function = yes_option(function)
    if changes:
        function = dry_run_option(function)
    function = reporting_options(function)
    return output_options(function) if prints else function


def _call_without_output(*, reporting: Reporting, dry_run: bool | None = None, yes: bool = False) -> Call:
    return Call(reporting, dry_run=dry_run, yes=yes)
