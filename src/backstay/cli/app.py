"""Build the command tree, run a command line and handle all errors.

`run` is called by `__main__.main` and by tests. It is one of the few places that catch all exceptions. Command modules
must not be imported here, so that `backstay --help` stays fast.
"""

import contextlib
import os
import sys
from collections.abc import Mapping, Sequence

import click
lazy from click.shell_completion import shell_complete

import backstay
from backstay import errors
from backstay.cli.invocation import Invocation
from backstay.cli.options import shared as options
from backstay.cli.output.reporter import for_terminal
from backstay.errors import ExitStatus, KeyNotFound, ObjectNotFound
from backstay.runtime.variables import require_plain_values
lazy from backstay.cli import command_groups, command_table, error_handler, exit_codes, overview
lazy from backstay.cli.hints import remarks
lazy from backstay.cli.remote_session import serve_session
lazy from backstay.remote.statefulset.lifetime import await_session
lazy from backstay.runtime.clock import SystemClock
lazy from backstay.telemetry.redaction import without_credentials

NAME = "backstay"
_DEBUG_VARIABLES = ("BACKSTAY_DEBUG", "ETCDCTL_DEBUG")
COMPLETION_VARIABLE = "_BACKSTAY_COMPLETE"

HELP = (
    f"{overview.PURPOSE}\n\nOptions can be given before or after the command, including etcdctl's options (--endpoints, "
    "--cacert, --cert, --key, --user, -w ...).\n"
)
EPILOG = """\
Run `backstay COMMAND --help` for a command's examples and common options, or `--help-all` for all of its options.
Run `backstay explain CODE` for details about an error or a finding.
"""


def build_root(
    entries: Sequence[command_table.CommandRow] = command_table.TABLE,
    summaries: Mapping[str, str] = command_table.GROUPS,
) -> command_groups.LazyGroup:
    """Build the command tree from a table of commands."""
    version = click.Option(
        ["--version"],
        is_flag=True,
        expose_value=False,
        is_eager=True,
        callback=_print_version,
        help="Show the version and exit.",
    )
    parameters = [version, command_groups.help_all_option(hidden=False), *options.shared_parameters()]
    root = overview.RootGroup(entries, summaries, name=NAME, help=HELP, epilog=EPILOG, params=parameters)
    root.first_page = overview.first_page()
    return root


_interrupted_by: list[KeyboardInterrupt] = []
"""A reference to the exception from the last Ctrl-C, which prevents it from being garbage-collected.

The exception's stack frames reference gRPC channels, whose destructors would wait forever for the interrupted call.
`__main__` exits the process without running destructors.
"""


def run(
    arguments: Sequence[str],
    environment: Mapping[str, str] | None = None,
    root: command_groups.LazyGroup | None = None,
) -> int:
    """Run one command line and return its exit status. Never raises an exception."""
    environment = os.environ if environment is None else environment
    root = build_root() if root is None else root
    invocation = Invocation(environment)
    status = _run(root, arguments, invocation)
    invocation.log.close(status)
    return status


def _run(root: command_groups.LazyGroup, arguments: Sequence[str], invocation: Invocation) -> int:
    environment = invocation.environment
    try:
        if COMPLETION_VARIABLE in environment:
            return _complete(root, environment[COMPLETION_VARIABLE], invocation)
        if list(arguments) == ["--await-session"]:
            await_session(SystemClock())
            return 0
        if list(arguments) == ["--remote-session"]:
            serve_session(invocation)
            return 0
        require_plain_values(environment, ("BACKSTAY_",), errors.Usage)
        status = _invoke(root, list(arguments), invocation)
        # Flush now, because a failed flush at interpreter exit could not change the exit status.
        sys.stdout.flush()
        return status
    except click.exceptions.Exit as left:
        return left.exit_code
    except BrokenPipeError:
        _forget_standard_output()
        return exit_codes.BROKEN_PIPE
    except KeyboardInterrupt as caught:
        _interrupted_by[:] = [caught]
        return _report(caught, arguments, invocation)
    except Exception as caught:
        return _report(caught, arguments, invocation)


def _invoke(root: command_groups.LazyGroup, arguments: list[str], invocation: Invocation) -> int:
    with root.make_context(NAME, arguments, obj=invocation) as ctx:
        result = root.invoke(ctx)
    status = result if isinstance(result, int) else 0
    return ExitStatus.WARNINGS if status == 0 and invocation.has_omissions else status


def _report(caught: BaseException, arguments: Sequence[str], invocation: Invocation) -> int:
    status = error_handler.exit_status(caught, invocation.command)
    if invocation.has_omissions and isinstance(caught, (KeyNotFound, ObjectNotFound)):
        status = ExitStatus.WARNINGS  # The key or object may exist in the changes that could not be read.
    as_json = error_handler.wants_json(caught, arguments, invocation.environment, invocation.command)
    error_handler.log_failure(caught)
    text = error_handler.render(
        caught,
        status=status,
        as_json=as_json,
        log=invocation.log.path,
        is_brief=sys.stderr.isatty(),
        with_details="--debug" in arguments or any(map(invocation.environment.get, _DEBUG_VARIABLES)),
    )
    if not as_json and not isinstance(caught, error_handler.EtcdctlFailure):
        kind = error_handler.describe(caught).kind
        text = "\n".join((text, *(f"  note: {remark}" for remark in remarks(invocation.environment, kind))))
    text = without_credentials(text)
    try:
        sys.stdout.flush()
    except OSError, ValueError:
        # Stdout cannot be written. Discard the remaining output so that the error can still be reported.
        _forget_standard_output()
    with contextlib.suppress(OSError):  # If stderr is closed, the exit status still reports the error.
        click.echo(text if as_json else for_terminal(text, invocation.environment), err=True)
    return status


def _complete(root: command_groups.LazyGroup, instruction: str, invocation: Invocation) -> int:
    try:
        return shell_complete(root, {"obj": invocation}, NAME, COMPLETION_VARIABLE, instruction)
    except Exception, KeyboardInterrupt:
        # Suppress all errors, because a message would corrupt the command line that the user is typing.
        return 1


def _forget_standard_output() -> None:
    """Redirect stdout to /dev/null so that the flush at interpreter exit does not fail."""
    try:
        descriptor = sys.stdout.fileno()
    except OSError, ValueError:
        return  # stdout is not a real file, for example in tests.
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, descriptor)
    os.close(nowhere)


def _print_version(ctx: click.Context, param: click.Parameter, value: bool) -> None:
    if value and not ctx.resilient_parsing:
        click.echo(f"{NAME} {backstay.__version__}")
        ctx.exit()
