"""The options that commands share, as decorators: each adds its options, and passes one value to the function of the command.

Options that etcdctl accepts anywhere are also accepted before the command: `shared_parameters` adds them, hidden, to every
group. Their values are collected in the click context and resolved when the command starts, so the last value on the
line counts, whether it stands before or after the command.

    @connection_options    -> connection: ConnectionSettings
    @output_options        -> output: Format              (-o/--output, also -w)
    @etcd_output_option()  -> output: EtcdFormat          (-w/--write-out, also -o)
    @reporting_options     -> reporting: Reporting        (--quiet, -v, --log-format, --progress)
    @dry_run_option        -> dry_run: bool
    @yes_option            -> yes: bool
    @switch_option("--skip-hash-check", help=...)         a boolean like in Go's flag package
    @config_option         -> config: str               (--config); `chosen_file` returns the path of this file
"""

import functools
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from enum import Enum
from pathlib import Path
from typing import Any

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.grammar import Option, SwitchOption
from backstay.cli.output.reporter import LogFormat, ProgressMode, Reporting
lazy from backstay.cli.options.option_groups import FLAGS, CommandBody, Family, attach, given_flags
lazy from backstay.config.directories import files_in
lazy from backstay.config.search_path import find
lazy from backstay.durable import unsupported_operations
lazy from backstay.resolve import forwarding
lazy from backstay.resolve.connection_options import ConnectionSettings, duration_seconds, password_required, resolve
lazy from backstay.runtime import file_status
lazy from backstay.text.time_syntax import read_time

CONNECTION = "Connection (also read from BACKSTAY_* and ETCDCTL_* environment variables)"
OUTPUT = "Output"


class Format(Enum):
    """The output formats of our own commands."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"


class EtcdFormat(Enum):
    """The output formats of etcd's tools, and yaml."""

    SIMPLE = "simple"
    TABLE = "table"
    JSON = "json"
    FIELDS = "fields"
    PROTOBUF = "protobuf"
    YAML = "yaml"


class UnsupportedOutputFormat(click.UsageError):
    """This command does not support the output format. etcd's tools have a separate exit status for this error."""


class Duration(click.ParamType[str]):
    """A Go duration. This class only checks the text; `connection_options.resolve` converts it."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        try:
            duration_seconds(value)
        except ValueError as error:
            self.fail(f"{error}: specify a duration such as 5s, 1m30s or 500ms", param, ctx)
        return str(value)


def connection_options(function: CommandBody) -> CommandBody:
    """Add the options for connecting to etcd; the function gets `connection`."""

    return attach(function, connection_parameters(), Family("connection", _connection))


def _connection() -> ConnectionSettings:
    return resolve(given_flags(click.get_current_context()), invocation.current().environment)


def output_options(function: CommandBody) -> CommandBody:
    """Add -o/--output for a command of our own; the function gets `output`."""
    return _output(function, Format, Format.TABLE, "--output", "-o", ("--write-out", "-w"), ("BACKSTAY_OUTPUT",))


def etcd_output_option(
    *, default: EtcdFormat = EtcdFormat.SIMPLE, unsupported: Sequence[EtcdFormat] = (EtcdFormat.PROTOBUF,)
) -> Callable[[CommandBody], CommandBody]:
    """Add -w/--write-out like etcd's tools; the function gets `output`."""
    variables = ("BACKSTAY_OUTPUT", "ETCDCTL_WRITE_OUT")

    def decorate(function: CommandBody) -> CommandBody:
        return _output(
            function, EtcdFormat, default, "--write-out", "-w", ("--output", "-o"), variables, tuple(unsupported)
        )

    return decorate


def reporting_options(function: CommandBody) -> CommandBody:
    """Add --quiet, -v, --log-format and --progress; the function gets `reporting`."""

    return attach(function, reporting_parameters(), Family("reporting", given_reporting))


def given_reporting() -> Reporting:
    """The values of the options for notes, logs and progress."""
    flags = given_flags(click.get_current_context())
    environment = invocation.current().environment
    log_format = flags.get("log_format", (environment.get("BACKSTAY_LOG_FORMAT") or LogFormat.TEXT.value,))[-1]
    if log_format not in {choice.value for choice in LogFormat}:
        raise errors.Usage(
            f"unknown log format {log_format!r}",
            where="BACKSTAY_LOG_FORMAT",
            next_step="set this environment variable to text or json",
        )
    # A bar would draw over the lines of the log.
    default_progress = ProgressMode.NEVER if "verbosity" in flags and sys.stderr.isatty() else ProgressMode.AUTO
    reporting = Reporting(
        quiet=flags.get("quiet", ("false",))[-1] == "true",
        log_format=LogFormat(log_format),
        progress=ProgressMode(flags.get("progress", (default_progress.value,))[-1]),
        json_phases=flags.get("output", ("",))[-1] == Format.JSON.value,
        verbose="verbosity" in flags,
    )
    unsupported_operations.report_to(reporting.warn)
    forwarding.report_to(functools.partial(_warn_of_move, reporting, invocation.current()))
    return reporting


def _warn_of_move(reporting: Reporting, current: invocation.Invocation, warning: str) -> None:
    reporting.warn(warning)
    current.note_omission()


def dry_run_option(function: CommandBody) -> CommandBody:
    """Add --dry-run; the function gets `dry_run`."""
    parameter = Option(["--dry-run"], is_flag=True, help="Show what would be done without making any changes.")
    return attach(function, [parameter])


def yes_option(function: CommandBody) -> CommandBody:
    """Add --yes; the function gets `yes`."""
    return attach(function, [Option(["--yes", "-y"], is_flag=True, help="Do not ask for confirmation.")])


def switch_option(*names: str, help: str, default: bool = False) -> Callable[[CommandBody], CommandBody]:
    """Add a boolean that can be written as `--flag`, `--flag=true` or `--flag=false`, like in Go."""

    def decorate(function: CommandBody) -> CommandBody:
        return attach(function, [SwitchOption(list(names), help=help, default=default, show_default=False)])

    return decorate


def config_option(function: CommandBody) -> CommandBody:
    """Add --config; the function gets `config`, which is empty unless given."""
    help = (
        "The configuration file. Default: BACKSTAY_CONFIG, or the first backstay.toml found in ./, "
        "~/.config/backstay or /etc/backstay."
    )
    return attach(function, [Option(["--config"], default="", metavar="FILE", help=help)])


def chosen_file(config: str) -> Path:
    """The configuration file: `config`, or the first file that exists in the usual places. Raises `ConfigurationNotFound`."""
    # The path stays relative, so that messages show a short name such as `backstay.toml`.
    return find(config, invocation.current().environment, Path())


def chosen_files(config: str) -> list[Path]:
    """The configuration files in the directory `config`. If `config` is not a directory, only the file that `chosen_file` returns.

    Raises `ConfigurationNotFound`.
    """
    directory = Path(config)
    if config and file_status.is_file(directory):
        return [directory]  # `chosen_file` needs the context of click, which other threads do not have
    if not config or not file_status.is_dir(directory):
        return [chosen_file(config)]
    return files_in(directory)


def given_time(text: str, option: str, *, is_end: bool = False) -> datetime:
    """The time in `text`. If `text` is a day, an hour or a minute, the result is its beginning.

    With `is_end`, the result for a day is the end of that day. Raises `Usage`.
    """
    try:
        span = read_time(text)
        if span is None and text.isdecimal() and len(text) != len("20261125"):
            raise ValueError("a plain number is not a valid date")  # Python would read some Unix times as dates
        time = datetime.fromisoformat(text) if span is None else span.begin
        if is_end and span is not None and span.length == timedelta(days=1):
            time += span.length
        return time.replace(tzinfo=UTC) if time.tzinfo is None else time.astimezone(UTC)
    except (ValueError, OverflowError) as problem:
        raise errors.Usage(
            f"`{text}` is not a valid time",
            where=option,
            why=str(problem),
            next_step="specify a time such as 2026-11-25T18:30:00Z (UTC) or 2026-11-25T19:30:00+01:00",
        ) from problem


def ask_password(connection: ConnectionSettings) -> ConnectionSettings:
    """Ask for the missing password of --user on the terminal. Raises `Usage` without a terminal."""
    if not connection.needs_password or not sys.stdin.isatty():
        return password_required(connection)
    return replace(connection, password=click.prompt("Password", hide_input=True, err=True))


def shared_parameters() -> list[click.Parameter]:
    """The hidden options of every group. Users of etcdctl are used to writing these options before the command."""
    output = collecting(["--write-out", "-w", "--output", "-o", "output"], "output", hidden=True)
    return [*connection_parameters(hidden=True), output, *reporting_parameters(hidden=True)]


def connection_parameters(*, hidden: bool = False) -> list[click.Parameter]:
    """The connection options of etcdctl."""
    add = functools.partial(collecting, section=CONNECTION, hidden=hidden)
    switch = functools.partial(collecting, section=CONNECTION, hidden=hidden, kind=SwitchOption)
    duration = functools.partial(add, type=Duration(), metavar="DURATION")
    return [
        add(
            ["--endpoints"], "endpoints", multiple=True, metavar="LIST", help="Comma-separated list of etcd endpoints."
        ),
        add(["--cacert"], "cacert", metavar="FILE", help="The CA certificate used to verify the server."),
        add(["--cert"], "cert", metavar="FILE", help="The client certificate."),
        add(["--key"], "key", metavar="FILE", help="The private key for the client certificate."),
        add(["--user"], "user", metavar="NAME[:PASSWORD]", help="The user name for etcd authentication."),
        add(
            ["--password"],
            "password",
            metavar="TEXT",
            help="The password for etcd authentication; if set, --user must contain only the name.",
        ),
        add(
            ["--auth-jwt-token"],
            "auth_jwt_token",
            metavar="TEXT",
            help="A JWT to authenticate with instead of a user name.",
        ),
        switch(
            ["--insecure-skip-tls-verify"],
            "insecure_skip_tls_verify",
            help="Skip verification of the server certificate.",
        ),
        switch(["--insecure-transport"], "insecure_transport", help="Allow connections without TLS (the default)."),
        duration(["--dial-timeout"], "dial_timeout", help="How long to wait for a connection."),
        duration(["--command-timeout"], "command_timeout", help="How long to wait for a response."),
        duration(
            ["--keepalive-time"], "keepalive_time", help="The interval between keepalive probes on an idle connection."
        ),
        duration(
            ["--keepalive-timeout"], "keepalive_timeout", help="How long to wait for a response to a keepalive probe."
        ),
        add(
            ["--discovery-srv", "-d"],
            "discovery_srv",
            metavar="DOMAIN",
            help="Discover endpoints from DNS SRV records.",
        ),
        add(
            ["--discovery-srv-name"],
            "discovery_srv_name",
            metavar="NAME",
            help="The service name suffix for DNS SRV discovery.",
        ),
        switch(
            ["--insecure-discovery"],
            "insecure_discovery",
            help="Accept non-TLS endpoints from DNS SRV discovery (the default).",
        ),
        collecting(["--debug"], "debug", hidden=True, kind=SwitchOption),  # shows tracebacks
    ]


def reporting_parameters(*, hidden: bool = False) -> list[click.Parameter]:
    """The options for notes, logs and progress."""
    add = functools.partial(collecting, section=OUTPUT, hidden=hidden)
    logs, modes = [log_format.value for log_format in LogFormat], [mode.value for mode in ProgressMode]
    return [
        add(
            ["--quiet", "-q"],
            "quiet",
            kind=SwitchOption,
            help="Print only results, warnings and errors, without progress or notes.",
        ),
        verbosity_parameter(hidden=hidden),
        add(["--log-format"], "log_format", type=click.Choice(logs), help="The format of messages written to stderr."),
        add(["--progress"], "progress", type=click.Choice(modes), help="When to show progress on stderr."),
    ]


def verbosity_parameter(*, hidden: bool = False) -> click.Parameter:
    """The option -v, which `Command.invoke` reads."""
    help = (
        "Show more detail, including each phase of the command. Use -vv to also show the debug log, which includes "
        "every request."
    )
    return collecting(
        ["-v", "--verbose", "verbosity"], "verbosity", count=True, section=OUTPUT, hidden=hidden, help=help
    )


def collecting(names: list[str], name: str, *, kind: type[Option] = Option, **attributes: Any) -> Option:
    """An option whose values are collected in the click context under `name`, whether it stands before or after the command."""

    def collect(ctx: click.Context, param: click.Parameter, value: Any) -> None:
        if value is None or value == () or (attributes.get("count") and not value):
            return
        values = value if isinstance(value, tuple) else (value,)
        flags = ctx.meta.setdefault(FLAGS, {})
        flags[name] = flags.get(name, ()) + tuple(_word(element) for element in values)

    return kind(names, expose_value=False, callback=collect, setting=name, **attributes)


def _word(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _output[Choice: Enum](
    function: CommandBody,
    formats: type[Choice],
    default: Choice,
    long: str,
    short: str,
    synonyms: tuple[str, str],
    variables: tuple[str, ...],
    unsupported: tuple[Choice, ...] = (),
) -> CommandBody:
    names = [choice.value for choice in formats if choice not in unsupported]

    def read() -> Choice:
        ctx = click.get_current_context()
        environment = invocation.current().environment
        values = [*(environment[name] for name in reversed(variables) if environment.get(name))]
        values += given_flags(ctx).get("output", ())
        word = values[-1] if values else default.value
        if word not in names:
            known = any(word == choice.value for choice in formats)
            text = f"{word} not supported as output format" if known else f"unsupported output format {word!r}"
            raise UnsupportedOutputFormat(f"{text}: choose {', '.join(names)}", ctx)
        return formats(word)

    help_text = f"The output format. Default: {default.value}."
    return attach(
        function,
        [
            collecting([long, short, "output"], "output", section=OUTPUT, metavar="|".join(names), help=help_text),
            collecting([*synonyms, "output_synonym"], "output", hidden=True),
        ],
        Family("output", read),
    )


__all__ = [
    "EtcdFormat",
    "Format",
    "UnsupportedOutputFormat",
    "ask_password",
    "chosen_file",
    "chosen_files",
    "collecting",
    "config_option",
    "connection_options",
    "connection_parameters",
    "dry_run_option",
    "etcd_output_option",
    "given_flags",
    "given_time",
    "output_options",
    "reporting_options",
    "reporting_parameters",
    "shared_parameters",
    "switch_option",
    "yes_option",
]  # fmt: skip
