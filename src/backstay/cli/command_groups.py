"""The click classes for backstay's commands: groups that import commands lazily, and commands whose help has sections
and examples.

`app.py` builds the command tree. Command modules use decorators such as `own_command` in `context.py`. This module does
not define any specific command.
"""

import copy
import importlib
import inspect
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Any

import click
from click.shell_completion import CompletionItem

from backstay import errors
from backstay.cli.arguments import check_new_paths, check_words, overridden, with_home
from backstay.cli.command_table import ALONE, RARE, READS_DIRECTORIES, WRITES, CommandRow, Section
from backstay.cli.early_options import readings, split_line
from backstay.cli.grammar import (
    CompletedArgument,
    TypedOption,
    UnknownOption,
    Word,
    for_click,
    options_by_name,
    read_words,
    value_of,
)
from backstay.cli.invocation import Invocation
from backstay.cli.output.reporter import LogFormat, Reporting
from backstay.errors.known_values import typed_in
lazy from backstay.cli import help_page
lazy from backstay.cli.advice_context import caller_shell, keeping_options, naming_subjects
lazy from backstay.cli.commands.completion.names import offer_names
lazy from backstay.cli.exit_codes import ExitStatuses, etcd_statuses
lazy from backstay.cli.hints import explain_source, extra_argument, unknown_command, unknown_option
lazy from backstay.cli.key_question import ask_for_standard_input, with_typed_key
lazy from backstay.cli.options import option_groups
lazy from backstay.cli.options.config_directory import with_one_file
lazy from backstay.cli.options.option_groups import CommandBody
lazy from backstay.cli.options.time_zone import require_zones
lazy from backstay.runtime.memory import raise_oom_score

CONTEXT_SETTINGS: Mapping[str, Any] = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
HELP = "help"
_MOST_DESCRIBED = 30
_TYPED_WORDS = "backstay.words"
"""The `click.Context.meta` key for the command-line words that have been parsed by the groups and the command."""


def _note_words(ctx: click.Context, words: Sequence[Word]) -> list[Word]:
    """Record the parsed words so that repeated options can be detected, and return them with `~` expanded."""
    ctx.meta.setdefault(_TYPED_WORDS, []).extend(words)
    return [with_home(word) for word in words]


def _print_full_help(ctx: click.Context, _parameter: click.Parameter, is_given: bool) -> None:
    if is_given and not ctx.resilient_parsing:
        assert isinstance(ctx.command, Command | LazyGroup)
        formatter = ctx.make_formatter()
        ctx.command.format_full_help(ctx, formatter)
        click.echo(formatter.getvalue().rstrip("\n"))
        ctx.exit()


def help_all_option(*, hidden: bool) -> click.Option:
    """Create the `--help-all` option. Commands hide it because the last line of their short help already mentions it."""
    return click.Option(
        ["--help-all"],
        is_flag=True,
        expose_value=False,
        is_eager=True,
        hidden=hidden,
        callback=_print_full_help,
        help="List every command and exit.",
    )


_HELP_ALL = help_all_option(hidden=True)

_MAY_BE_TIME = re.compile(r"\d(?::| ?[AaPp][Mm]|[Tt ] *\d)")
"""Matches arguments that might be a time. This cheap check lets most commands avoid importing the time parser."""

_KILLED_BEFORE_ETCD = (
    *("run", "archive", "backup", "snapshot", "import", "copy", "retention", "repair", "estimate"),
    *("drill", "verify", "check", "restore", "restore-keys", "kube", "console", "keys", "get", "hashkv"),
)
"""The commands that read whole databases and therefore raise their OOM score. `serve`, `cluster`, `recover` and
`doctor` are excluded because they act as etcd or start an etcd, which would inherit the score.
"""


class Command(click.Command):
    """A click command with backstay's exit statuses, and help that groups options into sections and shows examples verbatim."""

    statuses: ExitStatuses | None = None
    writes: tuple[str, ...] = ()
    """The names of the options and arguments that specify an output path. See `command_table.WRITES`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if ctx.resilient_parsing:  # shell completion is in progress
            offer_names(self)
        try:
            options = options_by_name(self.get_params(ctx))
            words = _note_words(ctx, list(read_words(args, options)))
            if not ctx.resilient_parsing:
                check_words(words, options)
                check_new_paths(self, self.writes, words)
                words = self._completed(ctx, words)
            return super().parse_args(ctx, for_click(words))
        except click.UsageError as problem:
            # Click does not set the command context when an option is missing its value.
            problem.ctx = problem.ctx or ctx
            if isinstance(problem, click.NoSuchOption):
                raise unknown_option(problem, self) from None
            raise extra_argument(problem, self) from None

    def _completed(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        """Fill in an argument that the user omitted. This is skipped if the command line requests help or contains an
        unknown option.
        """
        if any(
            isinstance(word, UnknownOption) or (isinstance(word, TypedOption) and word.option.is_eager)
            for word in words
        ):
            return words
        argument = next((each for each in self.params if isinstance(each, CompletedArgument)), None)
        config, state = (value_of(option, words) or "" for option in ("--config", "--state-dir"))
        if config and os.path.isdir(config) and not _reads_directories(ctx):
            has_cluster = any("--cluster" in parameter.opts for parameter in self.params)
            words = with_one_file(words, config, has_cluster_option=has_cluster)
            config = value_of("--config", words) or ""
        with typed_in(caller_shell(ctx, config, state)):
            return words if argument is None else argument.complete(ctx, words)

    def invoke(self, ctx: click.Context) -> Any:
        _start_log(ctx)
        words = ctx.meta.get(_TYPED_WORDS, ())
        # Warn even with --quiet, because a repeated option may make a script skip a cluster.
        for warning in overridden(words):
            Reporting(log_format=LogFormat.JSON if _wants_json(ctx) else LogFormat.TEXT).warn(warning)
        if ctx.params.get("identity") or ctx.params.get("root_key"):
            ask_for_standard_input(ctx.params)
        with keeping_options(ctx):
            if any(_MAY_BE_TIME.search(str(word)) for word in words):
                require_zones(ctx, words, self.writes)
            return self._run(ctx)

    def _run(self, ctx: click.Context) -> Any:
        try:
            ctx.meta[option_groups.TYPED] = ctx.params
            ctx.params = option_groups.made(self.callback, ctx.params)
            with naming_subjects(ctx):
                return super().invoke(ctx)
        except errors.BackstayError as problem:
            if options := with_typed_key(problem, ctx.meta[option_groups.TYPED]):
                ctx.params = options
                return self._run(ctx)
            explain_source(problem, ctx, ctx.meta.get(_TYPED_WORDS, ()))
            # The error has only the generic suggestion, so point to this command's help.
            if problem.next_step == errors.Usage.kind.next_step:
                problem.next_step = f"see `{ctx.command_path} --help`"
            raise

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        return [*super().get_params(ctx), _HELP_ALL]

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        help_page.write_short_help(ctx, formatter)

    def format_full_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help text for `--help-all`."""
        help_page.write_full_help(ctx, formatter)


def _start_log(ctx: click.Context) -> None:
    """Start the diagnostic log. It records the command and its option names, but not the values, which may be secret."""
    invocation = ctx.find_object(Invocation)
    if invocation is None:
        return
    flags = option_groups.given_flags(ctx)
    options = [
        option.opts[0]
        for option in ctx.command.params
        if isinstance(option, click.Option)
        and ctx.get_parameter_source(option.name or "") is click.core.ParameterSource.COMMANDLINE
    ]
    invocation.log.start(
        " ".join([ctx.command_path, *options]),
        invocation.environment,
        verbosity=sum(map(int, flags.get("verbosity", ()))),
        as_json=_wants_json(ctx),
    )


def _wants_json(ctx: click.Context) -> bool:
    flags, environment = option_groups.given_flags(ctx), (ctx.find_object(Invocation) or Invocation()).environment
    log_format = flags.get("log_format", (environment.get("BACKSTAY_LOG_FORMAT"),))[-1]
    return "json" in (log_format, flags.get("output", ("",))[-1])


class EtcdCommand(Command):
    """An etcdctl or etcdutl command that uses etcd's exit statuses."""

    def __init__(
        self,
        *args: Any,
        failure: int,
        bad_arguments: int = 128,
        interrupted: int | None = None,
        **attributes: Any,
    ) -> None:
        super().__init__(*args, **attributes)
        self.statuses = etcd_statuses(failure=failure, bad_arguments=bad_arguments, interrupted=interrupted)


def command_of(cls: type[Command], *, examples: str) -> Callable[[CommandBody], Command]:
    """Return a decorator that turns a function into a command of class `cls`. `examples` is shown verbatim in the help."""
    return click.command(cls=cls, epilog=_examples(examples), context_settings=dict(CONTEXT_SETTINGS))


def etcd_command(
    *, examples: str, failure: int, bad_arguments: int = 128, interrupted: int | None = None
) -> Callable[[CommandBody], EtcdCommand]:
    """Return a decorator that turns a function into a command with etcd's exit statuses. See `exit_codes.py`."""
    return etcd_command_of(
        EtcdCommand, examples=examples, failure=failure, bad_arguments=bad_arguments, interrupted=interrupted
    )


def etcd_command_of[EtcdCommandType: EtcdCommand](
    cls: type[EtcdCommandType], *, examples: str, failure: int, bad_arguments: int = 128, interrupted: int | None = None
) -> Callable[[CommandBody], EtcdCommandType]:
    """Return a decorator like `etcd_command`, but for the command class `cls`."""
    return click.command(
        cls=cls,
        epilog=_examples(examples),
        context_settings=dict(CONTEXT_SETTINGS),
        failure=failure,
        bad_arguments=bad_arguments,
        interrupted=interrupted,
    )


def _examples(text: str) -> str:
    return "Examples:\n" + "\n".join(f"  {line}".rstrip() for line in inspect.cleandoc(text).splitlines())


class LazyGroup(click.Group):
    """A click group whose commands are listed in a table and imported on demand."""

    def __init__(
        self, entries: Sequence[CommandRow], summaries: Mapping[str, str], path: str = "", **attributes: Any
    ) -> None:
        super().__init__(
            invoke_without_command=True,
            callback=_help_when_alone,
            context_settings=dict(CONTEXT_SETTINGS),
            subcommand_metavar="COMMAND [ARGS]...",
            **attributes,
        )
        self.first_page = ""
        """The text to print if no command is given. If it is empty, the group prints its help."""
        self.entries = entries
        self.summaries = summaries
        self.path = path

    def below(self) -> dict[str, CommandRow]:
        """Return the commands in this group and its subgroups, keyed by their path relative to the group."""
        prefix = f"{self.path} " if self.path else ""
        return {entry.path.removeprefix(prefix): entry for entry in self.entries if entry.path.startswith(prefix)}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(dict.fromkeys(path.split()[0] for path in self.below()))

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        below = self.below()
        if cmd_name in below:
            return load(below[cmd_name])
        if cmd_name in self.list_commands(ctx):
            path = f"{self.path} {cmd_name}".lstrip()
            summary = self.summaries[path]
            # As in etcdctl, every command group accepts the global options. They are hidden from the group's help.
            parameters = [parameter for parameter in self.params if getattr(parameter, "hidden", False)]
            return type(self)(self.entries, self.summaries, path, name=cmd_name, help=f"{summary}.", params=parameters)
        return None

    def commands_named(self, ctx: click.Context, name: str) -> Iterator[click.Command]:
        """Yield the commands that `name` can refer to in this group."""
        if (command := self.get_command(ctx, name)) is not None:
            yield command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        command = self.get_command(ctx, name)
        if command is None:
            if ctx.resilient_parsing:
                return None, None, args[1:]
            raise unknown_command(ctx, name, self.below())
        if (invocation := ctx.find_object(Invocation)) is not None:
            invocation.command = command
        if not self.path and name in _KILLED_BEFORE_ETCD:
            raise_oom_score()
        return name, command, args[1:]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        own, rest = split_line(self, ctx, args, options_by_name(self.get_params(ctx)))
        if rest[:1] == [HELP]:
            # Turn `help COMMAND ...` into `COMMAND --help`. Discard everything from the first option or `--` onwards,
            # because --help could otherwise be parsed as a value and the command would actually run.
            return self.parse_args(ctx, [*takewhile(lambda word: not word.startswith("-"), rest[1:]), "--help"])
        try:
            return super().parse_args(ctx, [*for_click(_note_words(ctx, own)), *rest])
        except click.NoSuchOption as problem:
            reading = next(readings(self, ctx, args), None)
            raise unknown_option(problem, reading.command if reading is not None else None) from None

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        return [*super().get_params(ctx), *([_HELP_ALL] if self.path else [])]

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the group's help. If there are too many commands for one page, only their names are listed."""
        below = self.below()
        if len(below) <= _MOST_DESCRIBED:
            usual = copy.copy(self)
            usual.entries = [entry for entry in self.entries if entry.path not in RARE]
            usual.format_full_help(ctx, formatter)
            return
        self.format_usage(ctx, formatter)
        self.format_help_text(ctx, formatter)
        for section in Section:
            if names := [path for path, entry in below.items() if entry.section is section]:
                with formatter.section(section.value):
                    formatter.write_text(", ".join(names))
        help_page.write_footer(ctx, formatter)

    def format_full_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help text for `--help-all`."""
        super().format_help(ctx, formatter)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        self.format_commands(ctx, formatter)
        help_page.write_options(self.get_params(ctx), ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        below = self.below()
        width = max((len(path) for path in below), default=0)
        sections = {entry.section for entry in below.values()}
        for section in Section:
            rows = [(path.ljust(width), entry.summary) for path, entry in below.items() if entry.section is section]
            if rows:
                with formatter.section(section.value if len(sections) > 1 else "Commands"):
                    formatter.write_dl(rows)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if self.epilog:
            formatter.write(f"\n{self.epilog.rstrip()}\n")

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        # Take the names and summaries from the table so that tab completion does not import every command.
        helps = {path.split()[-1]: text for path, text in self.summaries.items()}
        helps.update({path: entry.summary for path, entry in self.below().items()})
        items = [
            CompletionItem(name, help=helps.get(name))
            for name in self.list_commands(ctx)
            if name.startswith(incomplete)
        ]
        return items + click.Command.shell_complete(self, ctx, incomplete)


def load(entry: CommandRow) -> click.Command:
    """Import and return the command for `entry`, setting its name and summary from the command table."""
    module, _, attribute = entry.module.partition(":")
    command = getattr(importlib.import_module(module), attribute or "command")
    if not isinstance(command, click.Command):
        raise TypeError(f"{entry.module} is not a click command")
    command.name = entry.path.split()[-1]
    command.short_help = entry.summary
    if isinstance(command, Command):
        command.writes = WRITES.get(entry.path.removeprefix("ctl "), ())
    return command


@click.pass_context
def _help_when_alone(ctx: click.Context, /, **_values: Any) -> int | None:
    if ctx.invoked_subcommand is None:
        if isinstance(ctx.command, LazyGroup) and (word := ALONE.get(ctx.command.path)):
            command = ctx.command.get_command(ctx, word)
            assert command is not None
            with command.make_context(word, [], parent=ctx) as own:
                status = command.invoke(own)
                return status if isinstance(status, int) else None
        page = ctx.command.first_page if isinstance(ctx.command, LazyGroup) else ""
        click.echo(page or ctx.get_help())
    return None


def _reads_directories(ctx: click.Context) -> bool:
    """Check whether the command processes every configuration file when `--config` is a directory."""
    return ctx.command_path.removeprefix(ctx.find_root().command_path).strip() in READS_DIRECTORIES
