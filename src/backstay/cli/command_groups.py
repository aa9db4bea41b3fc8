"""The click classes of our commands: groups that import a command only when it is needed, and commands with sections and examples
in their help.

`app.py` builds the tree; command modules use `own_command` of `context.py`, or `etcd_command`. No
particular command appears here.
"""

from __future__ import annotations

import importlib
import inspect
import os
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.shell_completion import CompletionItem

from backstay import errors
from backstay.cli.arguments import check_arguments
from backstay.cli.command_table import ALONE, CommandRow, Section
from backstay.cli.exit_codes import ExitStatuses, etcd_statuses
from backstay.cli.invocation import Invocation
from backstay.cli.options import option_groups
from backstay.cli.options.option_groups import CommandBody
from backstay.resolve.connection_options import FALSE_WORDS, TRUE_WORDS

CONTEXT_SETTINGS: Mapping[str, Any] = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
DEFAULT_SECTION = "Options"


if TYPE_CHECKING:
    BooleanType = click.ParamType[bool]
    TextType = click.ParamType[str]
else:  # In older supported releases of click, `ParamType` has no type parameter.
    BooleanType = TextType = click.ParamType


class Option(click.Option):
    """An option with a heading for the help."""

    def __init__(self, *args: Any, section: str = DEFAULT_SECTION, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self.section = section


class GoBoolean(BooleanType):
    """A boolean in the spelling of Go's flags."""

    name = "bool"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> bool:
        if isinstance(value, bool):
            return value
        value = value.removeprefix("=")  # Go accepts `-q=false`; click leaves the `=` in the value
        if value in TRUE_WORDS:
            return True
        if value in FALSE_WORDS:
            return False
        self.fail(f"{value!r} is neither true nor false", param, ctx)


class SwitchOption(Option):
    """A boolean flag like in Go: `--flag`, `--flag=true` or `--flag=false`, but not `--flag true`."""

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args, type=GoBoolean(), metavar="", **attributes)

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        record = super().get_help_record(ctx)
        return (record[0].strip(), record[1]) if record is not None else None


def spell_out_switches(parameters: Sequence[click.Parameter], arguments: Sequence[str]) -> list[str]:
    """Add `=true` to every bare switch, because click's parser needs a value."""
    switches = {name for parameter in parameters if isinstance(parameter, SwitchOption) for name in parameter.opts}
    end = arguments.index("--") if "--" in arguments else len(arguments)
    spelt = {name: f"{name}=true" if name.startswith("--") else f"{name}true" for name in switches}
    return [spelt.get(text, text) for text in arguments[:end]] + list(arguments[end:])


def expand_home(parameters: Sequence[click.Parameter], arguments: Sequence[str]) -> list[str]:
    """Expand `~` in `--identity=~/op.key`, because bash does that only at the beginning of a word."""
    files = {name for parameter in parameters if _takes_path(parameter) for name in parameter.opts}
    expanded = []
    for text in arguments:
        name, equals, value = text.partition("=")
        is_at_home = bool(equals) and name in files and value.startswith("~")
        expanded.append(f"{name}={os.path.expanduser(value)}" if is_at_home else text)
    return expanded


def _takes_path(parameter: click.Parameter) -> bool:
    """Whether the value of the option can be a path."""
    shown = parameter.metavar or ""
    return isinstance(parameter.type, click.Path) or any(word in shown for word in ("FILE", "DIR", "REPO", "LOCATION"))


def _write_options(parameters: Sequence[click.Parameter], ctx: click.Context, formatter: click.HelpFormatter) -> None:
    sections: dict[str, list[tuple[str, str]]] = {}
    for parameter in parameters:
        record = parameter.get_help_record(ctx)
        if record is not None and isinstance(parameter, click.Option):
            sections.setdefault(getattr(parameter, "section", DEFAULT_SECTION), []).append(record)
    for title in sorted(sections, key=lambda title: title != DEFAULT_SECTION):
        with formatter.section(title):
            formatter.write_dl(sections[title])


def _write_verbatim(text: str | None, formatter: click.HelpFormatter) -> None:
    if text:
        formatter.write(f"\n{text.rstrip()}\n")


class Command(click.Command):
    """A command with backstay's exit statuses, options by section, and unchanged examples."""

    statuses: ExitStatuses | None = None

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if ctx.resilient_parsing:  # the shell completes a word
            from backstay.cli.commands.completion.names import offer_names

            offer_names(self)
        try:
            parameters = self.get_params(ctx)
            if not ctx.resilient_parsing:
                check_arguments(ctx, parameters, args)
            return super().parse_args(ctx, spell_out_switches(parameters, expand_home(parameters, args)))
        except click.UsageError as problem:
            problem.ctx = problem.ctx or ctx  # click does not name the command if an option has no value
            from backstay.cli.hints import extra_argument, unknown_option

            if isinstance(problem, click.NoSuchOption):
                raise unknown_option(problem, self, ctx.command_path) from None
            raise extra_argument(problem, self) from None

    def invoke(self, ctx: click.Context) -> Any:
        _start_log(ctx)
        return self._run(ctx)

    def _run(self, ctx: click.Context) -> Any:
        try:
            ctx.meta[option_groups.TYPED] = ctx.params
            ctx.params = option_groups.made(self.callback, ctx.params)
            return super().invoke(ctx)
        except errors.BackstayError as problem:
            from backstay.cli.hints import explain_source
            from backstay.cli.key_question import with_typed_key

            if options := with_typed_key(problem, ctx.meta[option_groups.TYPED]):
                ctx.params = options
                return self._run(ctx)
            explain_source(problem, ctx.command_path)
            if problem.next_step == errors.USAGE.next_step:  # the error has no more specific next step
                problem.next_step = f"see `{ctx.command_path} --help`"
            raise

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        _write_options(self.get_params(ctx), ctx, formatter)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        _write_verbatim(self.epilog, formatter)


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
    log_format = flags.get("log_format", (invocation.environment.get("BACKSTAY_LOG_FORMAT"),))[-1]
    output = flags.get("output", ("",))[-1]
    invocation.log.start(
        " ".join([ctx.command_path, *options]),
        invocation.environment,
        verbosity=sum(map(int, flags.get("verbosity", ()))),
        as_json="json" in (log_format, output),
    )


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


EtcdCommandType = TypeVar("EtcdCommandType", bound=EtcdCommand)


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


def etcd_command_of(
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

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        command = self.get_command(ctx, name)
        if command is None:
            if ctx.resilient_parsing:
                return None, None, args[1:]
            from backstay.cli.hints import unknown_command

            ctx.fail(f"No such command {name!r}. {unknown_command(ctx, self.path, name, self.below())}".rstrip())
        if (invocation := ctx.find_object(Invocation)) is not None:
            invocation.command = command
        return name, command, args[1:]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        parameters = self.get_params(ctx)
        try:
            return super().parse_args(ctx, spell_out_switches(parameters, expand_home(parameters, args)))
        except click.NoSuchOption as problem:
            from backstay.cli.hints import early_option, early_repository

            paths = [path for path in self.below() if f" {path} " in f" {' '.join(args)} "]
            if not paths:
                raise early_repository(problem, args) from None
            path = max(paths, key=len)
            raise early_option(problem, f"{ctx.command_path} {path}", load(self.below()[path])) from None

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        self.format_commands(ctx, formatter)
        _write_options(self.get_params(ctx), ctx, formatter)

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
        _write_verbatim(self.epilog, formatter)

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
