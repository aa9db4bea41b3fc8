"""`own_command` makes a function a command. Besides its own options, the function gets one object: a `Call`.

    @own_command(examples="backstay tidy DIR", changes=True)
    @click.argument("directory", type=click.Path(path_type=Path))
    def command(call: Call, *, directory: Path) -> None:
        \"""Remove old files in DIRECTORY.\"""
        found = plan(directory, call.now())
        if not call.dry_run:
            remove(found)
        call.show({"files": found}, lambda: "\\n".join(found))

A command about a repository uses `repository_command` of `options/repository.py`, and gets a `RepositoryCall`.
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
    """One call of a command: its output, its notes and progress, the time, and whether it may change anything.

    `dry_run` is None for a command without --dry-run, which only reads.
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
        """The environment variables. Commands must not use `os.environ`."""
        return invocation.current().environment

    def now(self) -> datetime:
        """The time, in UTC."""
        return self.clock.now()

    def show(self, value: object, table: Callable[[], str]) -> None:
        """Print the result: `value` as JSON or YAML, or the text of `table` for people."""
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
        """Ask the user, unless --yes was given. Raises `Interrupted` if the answer is not yes, or if there is no answer."""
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
    """Make a function a command. Its first parameter is `call: Call`; the other parameters are its options and arguments.

    `examples` are command lines, which the help shows unchanged. `changes` adds --dry-run, and `asks` adds --yes.
    `prints` adds --output; set it to False for a command that defines --output itself.
    """

    def decorate(function: CommandBody) -> Command:
        return command_of(cls, examples=examples)(
            with_call(function, Call if prints else _call_without_output, changes=changes, asks=asks, prints=prints)
        )

    return decorate


def with_call(
    function: CommandBody, make: Callable[..., Call], *, changes: bool, asks: bool, prints: bool = True
) -> CommandBody:
    """Add the options that every command has, and the `call` that `make` creates from them."""
    function = attach(function, [], Family("call", make))
    if asks:
        function = yes_option(function)
    if changes:
        function = dry_run_option(function)
    function = reporting_options(function)
    return output_options(function) if prints else function


def _call_without_output(*, reporting: Reporting, dry_run: bool | None = None, yes: bool = False) -> Call:
    return Call(reporting, dry_run=dry_run, yes=yes)
