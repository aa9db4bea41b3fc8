"""Shared code for the `backstay ctl` commands: the command decorator, Go-style flag errors, and the `Ctl` context
object.

    @ctl_command(examples=...)
    @flag("--prefix", help=...)
    @number("--limit", help=...)
    def command(*, ctl: Ctl, words: tuple[str, ...], prefix: bool, limit: int) -> int | None: ...

`words` contains the positional arguments. The decorator does not check their number, because etcdctl's error messages
differ between commands. Responses are kept as protobuf messages because the `json` and `protobuf` formats print them
directly.
"""

import contextlib
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, NoReturn

import click
from google.protobuf.message import Message

from backstay import errors
from backstay.cli import invocation
from backstay.cli.command_groups import EtcdCommand, etcd_command_of
from backstay.cli.commands.ctl.command_table import Integer, ctl_parameters
from backstay.cli.grammar import Option, SwitchOption
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import (
    EtcdFormat,
    ask_password,
    connection_options,
    dry_run_option,
    given_flags,
    reporting_options,
    switch_option,
)
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.response import Printable
from backstay.cli.output.reporter import Reporting
from backstay.errors import ExitStatus
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.methods import DEFRAGMENT, MEMBER_LIST, Method
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.resolve.clusters import host_root, reach_and_report
from backstay.resolve.connection_options import ConnectionSettings
from backstay.text.go_syntax import TRUE_WORDS
lazy from backstay.cli.error_handler import EtcdctlFailure
lazy from backstay.cli.output.terminal import escape
lazy from backstay.defragment.room import require_room_for_copy
lazy from backstay.etcd.messages.watch import WatchCompacted
lazy from backstay.jobs.backup.recent_changes import ALLOWED_BY_OPTION, save_before_compaction

BAD_CONNECTION, INVALID_INPUT, BAD_FEATURE, INTERRUPTED, BAD_ARGUMENTS = 2, 3, 4, 5, 128
"""The etcdctl exit statuses that backstay uses, other than 0 and 1."""

CHANGE_FORMS = (EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.FIELDS, EtcdFormat.PROTOBUF, EtcdFormat.YAML)
"""The output formats that commands that make changes support by default, which is every format except `table`."""

ALLOW_UNSAVED_HELP = "Compact even if the latest changes cannot be saved to any repository in backstay.toml."

_FORMAT_VARIABLES = ("BACKSTAY_OUTPUT", "ETCDCTL_WRITE_OUT")
_HEX_VARIABLES = ("BACKSTAY_HEX", "ETCDCTL_HEX")
_COMPACTED = "etcdserver: mvcc: required revision has been compacted"


@dataclass(frozen=True, slots=True)
class Ctl:
    """The connection and output settings of a running `ctl` command."""

    connection: ConnectionSettings
    reporting: Reporting
    form_name: str
    is_hex: bool
    dry_run: bool

    @classmethod
    def of_running_command(cls, connection: ConnectionSettings, reporting: Reporting, *, dry_run: bool) -> Ctl:
        """Create a `Ctl` from the flags and environment variables of the current command."""
        flags = given_flags(click.get_current_context())
        environment = invocation.current().environment

        def last(name: str, variables: tuple[str, ...], otherwise: str) -> str:
            values = [environment[variable] for variable in reversed(variables) if environment.get(variable)]
            return [otherwise, *values, *flags.get(name, ())][-1]

        form_name = last("output", _FORMAT_VARIABLES, EtcdFormat.SIMPLE.value)
        return cls(connection, reporting, form_name, last("hex", _HEX_VARIABLES, "false") in TRUE_WORDS, dry_run)

    @property
    def form(self) -> EtcdFormat:
        """The output format. Raises `EtcdctlFailure` for an unknown format."""
        try:
            return EtcdFormat(self.form_name)
        except ValueError:
            raise EtcdctlFailure("unsupported output format", BAD_FEATURE) from None

    @contextlib.contextmanager
    def client(self, *, requires_leader: bool = False) -> Iterator[Client]:
        """Yield an authenticated client for all endpoints, and close it when the `with` block exits."""
        _ = self.form  # Reject an invalid output format before sending any request.
        with Client(replace(self._options(), requires_leader=requires_leader)) as client:
            log_in(client)
            yield client

    @property
    def asks_cluster(self) -> bool:
        """Whether ETCDCTL_CLUSTER requests the endpoints of all members. etcdctl reads it only for the `endpoint` commands."""
        return invocation.current().environment.get("ETCDCTL_CLUSTER") in TRUE_WORDS

    @contextlib.contextmanager
    def endpoint_clients(self, *, of_cluster: bool) -> Iterator[list[tuple[str, Client]]]:
        """Yield a list of (address, client) pairs, one per endpoint. If `of_cluster` is set, the endpoints of all
        members are used.
        """
        _ = self.form
        options = self._options()
        texts = self.connection.endpoints or tuple(str(endpoint) for endpoint in options.endpoints)
        endpoints = options.endpoints
        if of_cluster:
            texts = tuple(self._cluster_urls(options))
            endpoints = ConnectionOptions.of(texts, options.credentials).endpoints
        with contextlib.ExitStack() as stack:
            yield [
                (text, stack.enter_context(Client(options.only(endpoint))))
                for text, endpoint in zip(texts, endpoints, strict=True)
            ]

    def save_history(self, client: Client, revision: int, *, allow_unsaved: bool) -> None:
        """Archive any unsaved changes, because a compaction at `revision` would discard them. If that fails, raise
        `CompactionRefused` unless `allow_unsaved` is set or etcd is low on space. This step is skipped in a dry run.
        """
        if not self.dry_run:
            override = ALLOWED_BY_OPTION if allow_unsaved else ""
            environment = invocation.current().environment
            save_before_compaction(client.options, revision, environment, self.reporting, override=override)

    def defragment(self, member: Client) -> None:
        """Defragment one member, using a client from `endpoint_clients`. Unlike etcdctl, this may raise `TargetFull` if
        disk space is low.
        """
        member.log_in()
        require_room_for_copy(member, host_root(invocation.current().environment))
        member.exchange(DEFRAGMENT, rpc.DefragmentRequest())

    def change[Request: Message, Response](
        self,
        client: Client,
        method: Method[Request, Response],
        request: Request,
        plan: str,
        *,
        forms: tuple[EtcdFormat, ...] = CHANGE_FORMS,
    ) -> Response | None:
        """Send a request that modifies the cluster. With `--dry-run`, print the plan instead and return None.

        An unsupported output format is rejected before the request is sent.
        """
        self.require(*forms)
        if self.dry_run:
            self.plan(plan)
            return None
        return client.exchange(method, request)

    def plan(self, sentence: str) -> None:
        """Print what the command would do, for `--dry-run`."""
        data = Printable(lambda: f"Would {sentence}.", json=lambda: {"dry_run": True, "would": sentence})
        machine = (EtcdFormat.JSON, EtcdFormat.YAML)
        print_line(data.text(self.form if self.form in machine else EtcdFormat.SIMPLE) or "")

    def require(self, *forms: EtcdFormat) -> None:
        """Raise an error if the output format is not one of `forms`. Call this before sending a request."""
        if self.form not in forms:
            raise _unsupported(self.form)

    def show(self, answer: Printable) -> None:
        """Print a response in the selected output format."""
        if self.form is EtcdFormat.PROTOBUF and answer.message is not None:
            sys.stdout.buffer.write(answer.message.SerializeToString())
            return
        text = answer.text(self.form)
        if text is None:
            raise _unsupported(self.form)
        print_line(text)

    def _options(self) -> ConnectionOptions:
        root = host_root(invocation.current().environment)
        return reach_and_report(ask_password(self.connection), self.reporting, root=root).options

    def _cluster_urls(self, options: ConnectionOptions) -> list[str]:
        with Client(options) as client:
            log_in(client)
            try:
                response = client.exchange(MEMBER_LIST, rpc.MemberListRequest(linearizable=True))
            except errors.BackstayError as problem:
                reason = etcd_message(problem) or str(problem)
                text = f"failed to fetch endpoints from etcd cluster member list: {reason}"
                raise EtcdctlFailure(text, 1) from problem
        return [url for member in response.members for url in member.clientURLs]


def print_line(text: str, *, err: bool = False) -> None:
    """Print `text` unless it is empty. Text for stderr is escaped. For stdout, surrogate escapes are converted back to
    the original bytes.
    """
    if text:
        click.echo(golang.bytes_of(escape(text) if err else text), err=err)


def etcd_message(problem: errors.BackstayError) -> str | None:
    """Return etcd's error message as etcdctl would print it, or None if it is not recognised."""
    if isinstance(problem, WatchCompacted):
        return _COMPACTED
    reason = problem.why
    if reason.startswith(("etcdserver:", "rpc error:")):
        return reason
    return f"rpc error: code = Unknown desc = {reason}" if reason.startswith(("auth:", "raft:", "mvcc:")) else None


def error_message(problem: errors.BackstayError) -> str:
    """Return a one-line error message, using etcd's message if the error came from etcd."""
    return etcd_message(problem) or str(problem)


def log_in(client: Client) -> None:
    """Authenticate before the first request, because a failed login has its own exit status."""
    try:
        client.log_in()
    except errors.BackstayError as problem:
        reason = etcd_message(problem)
        if reason is None:
            raise
        raise EtcdctlFailure(reason, BAD_CONNECTION) from problem


def _unsupported(form: EtcdFormat) -> EtcdctlFailure:
    return EtcdctlFailure(f"{form.value} not supported as output format", BAD_FEATURE)


flag = switch_option


class CtlCommand(EtcdCommand):
    """A `ctl` command that reports invalid flags and etcd errors with the same messages as etcdctl."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        given = list(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as problem:
            _refuse(ctx, _unknown_flag(problem.option_name, given))
        except click.BadOptionUsage as problem:
            name = problem.option_name
            _refuse(ctx, f"flag needs an argument: {name if name.startswith('--') else _shorthand(name, given)}")
        except click.BadParameter as problem:
            if not isinstance(problem.param, click.Option):
                raise
            _refuse(ctx, _bad_value(problem, problem.param, given))

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except errors.BackstayError as problem:
            reason = etcd_message(problem)
            if reason is None:
                raise
            raise EtcdctlFailure(reason, self.failure_status) from problem
        except KeyboardInterrupt:
            ctx.exit(ExitStatus.INTERRUPTED)  # Exit silently because Ctrl-C is the normal way to stop a watch.

    @property
    def failure_status(self) -> int:
        """The exit status to use when etcd rejects a request."""
        return self.statuses.other if self.statuses is not None else 1


def ctl_command(
    *, examples: str, changes: bool = False, failure: int = 1, cls: type[CtlCommand] = CtlCommand
) -> Callable[[CommandBody], CtlCommand]:
    """Return a decorator that turns a function into a `ctl` command. `changes` adds the `--dry-run` option, and
    `failure` is the exit status if etcd rejects the request.
    """

    def decorate(function: CommandBody) -> CtlCommand:
        words = click.Argument(["words"], nargs=-1, metavar=_metavar(function))
        whole = attach(function, [*ctl_parameters(), words], Family("ctl", _ctl))
        whole = connection_options(reporting_options(whole))
        if changes:
            whole = dry_run_option(whole)
        return etcd_command_of(cls, examples=examples, failure=failure)(whole)

    return decorate


def _ctl(*, connection: ConnectionSettings, reporting: Reporting, dry_run: bool = False) -> Ctl:
    return Ctl.of_running_command(connection, reporting, dry_run=dry_run)


def number(*names: str, help: str, default: int = 0) -> Callable[[CommandBody], CommandBody]:
    """Add an integer option to a command."""
    return _option(*names, help=help, default=default, type=Integer(), metavar="INT")


def text(*names: str, help: str, default: str = "", metavar: str = "TEXT") -> Callable[[CommandBody], CommandBody]:
    """Add a string option to a command."""
    return _option(*names, help=help, default=default, metavar=metavar)


def _option(*names: str, **attributes: Any) -> Callable[[CommandBody], CommandBody]:
    def decorate(function: CommandBody) -> CommandBody:
        return attach(function, [Option(list(names), **attributes)])

    return decorate


def arguments(metavar: str) -> Callable[[CommandBody], CommandBody]:
    """Set the argument synopsis shown in the command's usage line."""

    def decorate(function: CommandBody) -> CommandBody:
        # Store the synopsis on the function, as click does with its own data, for `ctl_command` to read.
        function.__ctl_arguments__ = metavar  # type: ignore[attr-defined] # functions take any
        return function

    return decorate


def bad_arguments(sentence: str) -> NoReturn:
    """Raise an etcdctl-style error for invalid arguments."""
    raise EtcdctlFailure(sentence, BAD_ARGUMENTS)


def _metavar(function: CommandBody) -> str:
    return getattr(function, "__ctl_arguments__", "")


def _refuse(ctx: click.Context, sentence: str) -> NoReturn:
    raise EtcdctlFailure(f"{sentence}\nSee `{ctx.command_path} --help`.", 1) from None


def _unknown_flag(name: str, given: list[str]) -> str:
    if name.startswith("--"):
        return f"unknown flag: {name}"
    return f"unknown shorthand flag: {_shorthand(name, given)}"


def _shorthand(name: str, given: list[str]) -> str:
    letter = name.lstrip("-")[:1]
    whole = next(
        (word for word in given if word.startswith("-") and not word.startswith("--") and letter in word), name
    )
    return f"'{letter}' in {whole}"


def _bad_value(problem: click.BadParameter, option: click.Option, given: list[str]) -> str:
    names = ", ".join(sorted(option.opts, key=len))
    value = _value_of(option, given)
    why = problem.message
    if isinstance(option, SwitchOption):
        why = f"strconv.ParseBool: parsing {golang.quoted(value)}: invalid syntax"
    return f"invalid argument {golang.quoted(value)} for {golang.quoted(names)} flag: {why}"


def _value_of(option: click.Option, given: list[str]) -> str:
    """Return the value of `option` in the argument list `given`, or an empty string if it is not present."""
    for word, following in zip(given, [*given[1:], ""], strict=True):
        name, equals, value = word.partition("=")
        if name in option.opts:
            return value if equals else following
    return ""
