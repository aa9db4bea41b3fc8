"""The click classes of our commands: groups that import a command only when it is needed, and commands with sections and examples
in their help.

`app.py` builds the tree; command modules use `own_command` of `context.py`, or `etcd_command`. No
particular command appears here.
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
"""The key in `click.Context.meta` for the words that the groups and the command have read."""


def _note_words(ctx: click.Context, words: Sequence[Word]) -> list[Word]:
    """Keep the words for the warning about repeated options, and return them with `~` expanded."""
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
    """The option --help-all. It is hidden for a command, whose short help ends with a line about it."""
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
"""A quick filter, so that most commands do not import the parser of times."""

_KILLED_BEFORE_ETCD = (
    *("run", "archive", "backup", "snapshot", "import", "copy", "retention", "repair", "estimate"),
    *("drill", "verify", "check", "restore", "restore-keys", "kube", "console", "keys", "get", "hashkv"),
)
"""The commands that read whole databases. `serve`, `cluster`, `recover` and `doctor` are missing, because they run or start a real
etcd, which would inherit their score."""


class Command(click.Command):
    """A command with backstay's exit statuses, options by section, and unchanged examples."""

    statuses: ExitStatuses | None = None
    writes: tuple[str, ...] = ()
    """The options and arguments that name a path to write; see `command_table.WRITES`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if ctx.resilient_parsing:  # the shell completes a word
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
            problem.ctx = problem.ctx or ctx  # click does not name the command if an option has no value
            if isinstance(problem, click.NoSuchOption):
                raise unknown_option(problem, self) from None
            raise extra_argument(problem, self) from None

    def _completed(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        """The words with an argument that the user has left out. A call for help or with an unknown option needs none."""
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
        for warning in overridden(words):  # also with --quiet: a script may lose a cluster so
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
            if problem.next_step == errors.Usage.kind.next_step:  # the error has no more specific next step
                problem.next_step = f"see `{ctx.command_path} --help`"
            raise

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        return [*super().get_params(ctx), _HELP_ALL]

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        help_page.write_short_help(ctx, formatter)

    def format_full_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the page for --help-all."""
        help_page.write_full_help(ctx, formatter)


def _start_log(ctx: click.Context) -> None:
    """The log names the command and its options, but not their values, which may be secret."""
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
    """A command of etcdctl or etcdutl, with etcd's exit statuses."""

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
    """Turn a function into a command of the class `cls`. `examples` are command lines, which the help shows unchanged."""
    return click.command(cls=cls, epilog=_examples(examples), context_settings=dict(CONTEXT_SETTINGS))


def etcd_command(
    *, examples: str, failure: int, bad_arguments: int = 128, interrupted: int | None = None
) -> Callable[[CommandBody], EtcdCommand]:
    """Turn a function into a command with etcd's exit statuses; see `exit_codes.py`."""
    return etcd_command_of(
        EtcdCommand, examples=examples, failure=failure, bad_arguments=bad_arguments, interrupted=interrupted
    )


def etcd_command_of[EtcdCommandType: EtcdCommand](
    cls: type[EtcdCommandType], *, examples: str, failure: int, bad_arguments: int = 128, interrupted: int | None = None
) -> Callable[[CommandBody], EtcdCommandType]:
    """Like `etcd_command`, but the command is an instance of `cls`."""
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
    """A group whose commands come from a table of entries and are imported when they are needed."""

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
        """The text that the group prints if no command is given. If this text is empty, the group prints its help."""
        self.entries = entries
        self.summaries = summaries
        self.path = path

    def below(self) -> dict[str, CommandRow]:
        """The commands in this group and its subgroups, by the words after the group's name."""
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
            # Every group accepts the options that etcdctl accepts anywhere, but does not show them.
            parameters = [parameter for parameter in self.params if getattr(parameter, "hidden", False)]
            return type(self)(self.entries, self.summaries, path, name=cmd_name, help=f"{summary}.", params=parameters)
        return None

    def commands_named(self, ctx: click.Context, name: str) -> Iterator[click.Command]:
        """The commands that `name` can mean in this group."""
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
            # After `--` or an option, the command would take --help as a value, and run.
            return self.parse_args(ctx, [*takewhile(lambda word: not word.startswith("-"), rest[1:]), "--help"])
        try:
            return super().parse_args(ctx, [*for_click(_note_words(ctx, own)), *rest])
        except click.NoSuchOption as problem:
            reading = next(readings(self, ctx, args), None)
            raise unknown_option(problem, reading.command if reading is not None else None) from None

    def get_params(self, ctx: click.Context) -> list[click.Parameter]:
        return [*super().get_params(ctx), *([_HELP_ALL] if self.path else [])]

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """A group with too many commands for one page lists only their names."""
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
        """Write the page for --help-all."""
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
        # The names and helps come from the table, because a TAB must not import every command.
        helps = {path.split()[-1]: text for path, text in self.summaries.items()}
        helps.update({path: entry.summary for path, entry in self.below().items()})
        items = [
            CompletionItem(name, help=helps.get(name))
            for name in self.list_commands(ctx)
            if name.startswith(incomplete)
        ]
        return items + click.Command.shell_complete(self, ctx, incomplete)


def load(entry: CommandRow) -> click.Command:
    """Import the module of `entry` and return its command, under the name and with the summary of the table."""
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
    """Check whether the command works on all configurations of a directory in --config."""
    return ctx.command_path.removeprefix(ctx.find_root().command_path).strip() in READS_DIRECTORIES
