"""Decorators for options shared by many commands. Each one adds its options and passes a single argument to the command
function.

Most options that etcdctl accepts in any position also work before the command name, because `shared_parameters` adds
them to every group as hidden options. Their values are collected in the click context and resolved when the command
starts, so the last value given normally wins.

    @connection_options    -> connection: ConnectionSettings
    @output_options        -> output: Format         (-o/--output, also -w)
    @etcd_output_option()  -> output: EtcdFormat     (-w/--write-out, also -o)
    @reporting_options     -> reporting: Reporting   (--quiet, -v, --log-format, --progress)
    @dry_run_option        -> dry_run: bool
    @yes_option            -> yes: bool
    @switch_option("--skip-hash-check", help=...)    a Go-style boolean flag
    @config_option         -> config: str            (--config; resolve it with `chosen_file`)
"""

import functools
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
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
    """The output formats of backstay's own commands."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"


class EtcdFormat(Enum):
    """The output formats of etcd's tools, plus YAML."""

    SIMPLE = "simple"
    TABLE = "table"
    JSON = "json"
    FIELDS = "fields"
    PROTOBUF = "protobuf"
    YAML = "yaml"


class UnsupportedOutputFormat(click.UsageError):
    """The error raised when a command does not support the requested output format. etcd's tools use a distinct exit
    status for it.
    """


class Duration(click.ParamType[str]):
    """A parameter type for Go-style durations. It only validates the text; `duration_seconds` converts it."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        try:
            duration_seconds(value)
        except ValueError as error:
            self.fail(f"{error}: specify a duration such as 5s, 1m30s or 500ms", param, ctx)
        return str(value)


def connection_options(function: CommandBody) -> CommandBody:
    """Add the etcd connection options to a command, which receives them as its `connection` argument."""

    return attach(function, connection_parameters(), Family("connection", _connection))


def _connection() -> ConnectionSettings:
    return resolve(given_flags(click.get_current_context()), invocation.current().environment)


def output_options(function: CommandBody) -> CommandBody:
    """Add -o/--output to one of backstay's own commands, which receives it as its `output` argument."""
    return _output(function, Format, Format.TABLE, "--output", "-o", ("--write-out", "-w"), ("BACKSTAY_OUTPUT",))


def etcd_output_option(
    *, default: EtcdFormat = EtcdFormat.SIMPLE, unsupported: Sequence[EtcdFormat] = (EtcdFormat.PROTOBUF,)
) -> Callable[[CommandBody], CommandBody]:
    """Add a -w/--write-out option like the one in etcd's tools. The command receives it as its `output` argument."""
    variables = ("BACKSTAY_OUTPUT", "ETCDCTL_WRITE_OUT")

    def decorate(function: CommandBody) -> CommandBody:
        return _output(
            function, EtcdFormat, default, "--write-out", "-w", ("--output", "-o"), variables, tuple(unsupported)
        )

    return decorate


def reporting_options(function: CommandBody) -> CommandBody:
    """Add --quiet, -v, --log-format and --progress to a command, which receives them as its `reporting` argument."""

    return attach(function, reporting_parameters(), Family("reporting", given_reporting))


def given_reporting() -> Reporting:
    """Build a `Reporting` from the options that control messages, logging and progress."""
    flags = given_flags(click.get_current_context())
    environment = invocation.current().environment
    log_format = flags.get("log_format", (environment.get("BACKSTAY_LOG_FORMAT") or LogFormat.TEXT.value,))[-1]
    if log_format not in {choice.value for choice in LogFormat}:
        raise errors.Usage(
            f"unknown log format {log_format!r}",
            where="BACKSTAY_LOG_FORMAT",
            next_step="set this environment variable to text or json",
        )
    # Disable the progress bar in verbose mode because it would overwrite the log lines.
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
    """Add the --dry-run option to a command, which receives it as `dry_run`."""
    parameter = Option(["--dry-run"], is_flag=True, help="Show what would be done without making any changes.")
    return attach(function, [parameter])


def yes_option(function: CommandBody) -> CommandBody:
    """Add the --yes option to a command, which receives it as `yes`."""
    return attach(function, [Option(["--yes", "-y"], is_flag=True, help="Do not ask for confirmation.")])


def switch_option(*names: str, help: str, default: bool = False) -> Callable[[CommandBody], CommandBody]:
    """Add a Go-style boolean flag, which can be written as `--flag`, `--flag=true` or `--flag=false`."""

    def decorate(function: CommandBody) -> CommandBody:
        return attach(function, [SwitchOption(list(names), help=help, default=default, show_default=False)])

    return decorate


def config_option(function: CommandBody) -> CommandBody:
    """Add the --config option to a command, which receives it as `config`. The default is an empty string."""
    help = (
        "The configuration file. Default: BACKSTAY_CONFIG, or the first backstay.toml found in ./, "
        "~/.config/backstay or /etc/backstay."
    )
    return attach(function, [Option(["--config"], default="", metavar="FILE", help=help)])


def chosen_file(config: str) -> Path:
    """Return the path of the configuration file, searching the default locations if `config` is empty. Raise
    `ConfigurationNotFound` if there is none.
    """
    # Keep the path relative so that messages show a short name such as `backstay.toml`.
    return find(config, invocation.current().environment, Path())


def chosen_files(config: str) -> list[Path]:
    """Return the configuration files in `config` if it is a directory, or otherwise the single file returned by
    `chosen_file`.

    Raise `ConfigurationNotFound` if there are none.
    """
    directory = Path(config)
    if config and file_status.is_file(directory):
        # Avoid `chosen_file` here because it gets the environment from click's context, which is not available in other
        # threads.
        return [directory]
    if not config or not file_status.is_dir(directory):
        return [chosen_file(config)]
    return files_in(directory)


def given_time(text: str, option: str, *, is_end: bool = False) -> datetime:
    """Parse a time given on the command line, raising `Usage` if it is invalid.

    A partial time, such as a date or an hour, means the start of that period. If `is_end` is set, a date means the end
    of that day instead.
    """
    try:
        is_basic_date = text.isdecimal() and len(text) == len("20261125")
        span = read_time(date.fromisoformat(text).isoformat() if is_basic_date else text)
        if span is None and text.isdecimal():
            # Reject other plain numbers, because Python would parse some Unix timestamps as dates.
            raise ValueError("a plain number is not a valid date")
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
    """Prompt for the password if --user was given without one. Raise `Usage` if there is no terminal to prompt on."""
    if not connection.needs_password or not sys.stdin.isatty():
        return password_required(connection)
    return replace(connection, password=click.prompt("Password", hide_input=True, err=True))


def shared_parameters() -> list[click.Parameter]:
    """Return the hidden options added to every command group, because etcdctl users often put these options before the
    command name.
    """
    output = collecting(["--write-out", "-w", "--output", "-o", "output"], "output", hidden=True)
    return [*connection_parameters(hidden=True), output, *reporting_parameters(hidden=True)]


def connection_parameters(*, hidden: bool = False) -> list[click.Parameter]:
    """Return the etcdctl-compatible connection options."""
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
        collecting(["--debug"], "debug", hidden=True, kind=SwitchOption),  # --debug enables tracebacks.
    ]


def reporting_parameters(*, hidden: bool = False) -> list[click.Parameter]:
    """Return the options that control messages, logging and progress."""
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
    """Return the -v option, which is read by `Command.invoke`."""
    help = (
        "Show more detail, including each phase of the command. Use -vv to also show the debug log, which includes "
        "every request."
    )
    return collecting(
        ["-v", "--verbose", "verbosity"], "verbosity", count=True, section=OUTPUT, hidden=hidden, help=help
    )


def collecting(names: list[str], name: str, *, kind: type[Option] = Option, **attributes: Any) -> Option:
    """Return an option whose values are collected in the click context under `name`, whether it appears before or after
    the command name.
    """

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
