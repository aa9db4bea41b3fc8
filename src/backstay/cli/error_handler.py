"""Converts an exception into an error message and an exit status.

`app.run` catches the exception, and this module formats it as follows:

    Error: what
      where: ...
      why: ...
      next: ...
      log: the diagnostic log, if the command keeps one
      code: some-code (backstay explain some-code)

With `--log-format json` or `-o json`, the error is normally printed as a single-line JSON object. A traceback is shown
only for unexpected exceptions, and only in JSON output or if debugging is enabled.
"""

import errno
import json
import re
import traceback
from collections.abc import Mapping, Sequence
from pathlib import PurePath

import click

from backstay import errors
from backstay.cli.command_groups import Command
from backstay.cli.diagnostic_log import printed_log
from backstay.cli.exit_codes import ExitStatuses, Failure
from backstay.cli.grammar import TypedOption, options_by_name, read_words
from backstay.cli.options.shared import UnsupportedOutputFormat, shared_parameters
from backstay.cli.output.terminal import escape, escape_message
from backstay.durable.hints import step_for
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, suggest
from backstay.runtime.out_of_memory import is_out_of_memory, memory_error
from backstay.text.escapes import escaped


class EtcdctlFailure(click.ClickException):
    """An error that reproduces etcdctl's exact message and exit status. It is printed without backstay's usual explanation."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status


_CREDENTIALS = (errors.CredentialsInvalid, errors.CredentialsUnreadable)
_KIND_BY_ERRNO: Mapping[int, type[errors.BackstayError]] = {
    errno.ENOENT: errors.SourceNotFound,
    errno.EACCES: errors.SourceUnreadable,
    errno.EPERM: errors.SourceUnreadable,
    errno.EEXIST: errors.TargetExists,
    errno.ENOTEMPTY: errors.TargetExists,
    errno.EROFS: errors.TargetUnwritable,
    errno.ENOSPC: errors.TargetFull,
    errno.EDQUOT: errors.TargetFull,
    errno.ECONNREFUSED: errors.EndpointUnreachable,
    errno.EHOSTUNREACH: errors.EndpointUnreachable,
    errno.ENETUNREACH: errors.EndpointUnreachable,
    errno.ETIMEDOUT: errors.DeadlineExceeded,
    errno.ECONNRESET: errors.StreamBroken,
}

_SECRET_KEY = re.compile(r"AGE-SECRET-KEY-1\w|PRIVATE KEY-----")
_ABOUT_FILES = (errors.SourceUnreadable, errors.TargetUnwritable, errors.InputOutput)
_UNDECODED = "surrogates not allowed"
"""Part of the error that Python raises when it encodes a command-line argument that is not valid UTF-8."""


def describe(failure: BaseException) -> BackstayError:
    """Convert an exception into a `BackstayError`. Unrecognised exceptions become `errors.Unexpected`."""
    if isinstance(failure, EtcdctlFailure) and isinstance(failure.__cause__, BackstayError):
        return failure.__cause__
    if isinstance(failure, BackstayError):
        return failure
    if isinstance(failure, click.ClickException):
        return _usage(failure)
    # The user pressed Ctrl-C or Ctrl-D at a prompt. `Call.confirm` raises its own error instead.
    if isinstance(failure, click.Abort):
        return errors.Interrupted("cancelled because the prompt was not answered")
    if isinstance(failure, KeyboardInterrupt):
        return errors.Interrupted("interrupted", why=str(failure))
    if is_out_of_memory(failure):
        return memory_error()
    if isinstance(failure, OSError):
        kind = _KIND_BY_ERRNO.get(failure.errno or 0, errors.InputOutput)
        names = [str(name) for name in (failure.filename, failure.filename2) if name is not None]
        what, step = failure.strerror or str(failure) or type(failure).__name__, step_for(failure.errno)
        return kind(what, where=", ".join(names), next_step=step if kind in _ABOUT_FILES else "")
    if isinstance(failure, UnicodeEncodeError) and failure.reason == _UNDECODED:
        text = failure.object.encode("utf-8", "backslashreplace").decode()
        return errors.Usage(
            f"`{text}` is not valid UTF-8", next_step="retype the argument, or set the terminal's encoding to UTF-8"
        )
    return errors.Unexpected(f"unexpected {type(failure).__name__}", where=_innermost_line(failure), why=str(failure))


def exit_status(failure: BaseException, command: click.Command | None) -> int:
    """Return the exit status for `failure`. `command` is the command that failed, or None if no command was recognised."""
    if isinstance(failure, EtcdctlFailure):
        return failure.status
    error = describe(failure)
    statuses = command.statuses if isinstance(command, Command) else None
    return int(error.kind.exit_status) if statuses is None else _etcd_status(failure, error, statuses)


def wants_json(
    failure: BaseException,
    arguments: Sequence[str],
    environment: Mapping[str, str],
    command: click.Command | None = None,
) -> bool:
    """Check whether to print an error as JSON. The raw arguments are inspected because parsing them may have caused the
    error.

    etcdctl-compatible errors remain plain text with `-w json`, as they do in etcdctl.
    """
    parameters = [*shared_parameters(), *(command.params if command is not None else ())]
    words = read_words(arguments, options_by_name(parameters))
    typed = {word.setting: word.value for word in words if isinstance(word, TypedOption)}
    log_format = typed.get("log_format") or environment.get("BACKSTAY_LOG_FORMAT", "")
    follows_output = not log_format and not isinstance(failure, EtcdctlFailure)
    return log_format == "json" or (follows_output and typed.get("output") == "json")


def log_failure(failure: BaseException) -> None:
    """Write the error to the diagnostic log. For an unexpected exception, log the stack instead of the message, which
    may contain user data.
    """
    error = describe(failure)
    if isinstance(error, errors.Unexpected):
        stack = [
            f"{PurePath(frame.filename).name}:{frame.lineno}" for frame in traceback.extract_tb(failure.__traceback__)
        ]
        printed_log.info("error: unexpected %s at %s", type(failure).__name__, " > ".join(stack))
    else:
        printed_log.info("error: %s: %s", error.kind.code, error)


def render(
    failure: BaseException,
    *,
    status: int,
    as_json: bool,
    with_details: bool,
    log: PurePath | None = None,
    is_brief: bool = False,
) -> str:
    """Format an error for stderr, without a trailing newline.

    `is_brief` shortens the output for interactive use: usage errors omit the error code, and Ctrl-C is not presented as
    an error.
    """
    if isinstance(failure, EtcdctlFailure) and not as_json:
        return f"Error: {escape_message(failure.message)}"
    error = describe(failure)
    trace = "".join(traceback.format_exception(failure)) if isinstance(error, errors.Unexpected) else ""
    if as_json:
        return _json(error, status, trace, log)
    if is_brief and isinstance(error, errors.Interrupted) and not error.why and error.next_step == error.kind.next_step:
        return f"{error.what[:1].upper()}{error.what[1:]}."
    lines = [f"Error: {_indented(error.what)}"]
    where = "" if is_brief and isinstance(failure, click.UsageError) else error.where
    for label, text in (("where", escaped(where)), ("why", error.why), ("next", error.next_step)):
        if text:
            lines += [f"  {label}: {_indented(text)}"]
    if log is not None:
        lines.append(f"  log: {log}")
    if not (is_brief and isinstance(error, errors.Usage)):
        lines.append(f"  code: {error.kind.code} ({suggest(OWN, 'backstay explain {}', error.kind.code)})")
    if with_details:
        lines += [escape_message(text.rstrip("\n")) for text in (error.details, trace) if text]
    return "\n".join(lines)


def _indented(text: str) -> str:
    return escape_message(text).replace("\n", "\n    ")


def _json(error: BackstayError, status: int, trace: str, log: PurePath | None) -> str:
    fields: dict[str, object] = {
        "level": "error",
        "code": error.kind.code,
        "what": error.what,
        "where": error.where,
        "why": error.why,
        "next": error.next_step,
        "retryable": error.kind.retryable,
        "exit": status,
    }
    if error.details:
        fields["details"] = error.details
    if log is not None:
        fields["log"] = str(log)
    if trace:
        fields["traceback"] = trace
    return escape(json.dumps(fields, ensure_ascii=False))


def _usage(failure: click.ClickException) -> BackstayError:
    message = failure.format_message().rstrip(".")
    ctx = failure.ctx if isinstance(failure, click.UsageError) else None
    if isinstance(failure, click.FileError):
        return errors.SourceUnreadable(message, where=failure.ui_filename)
    path = ctx.command_path if ctx is not None else "backstay"
    if _SECRET_KEY.search(message):  # This can happen with `--identity $(cat operator.key)`.
        return errors.Usage(
            "the command line contains a private key",
            where=path,
            next_step="specify the path of the key file instead, as in `--identity operator.key`",
        )
    example = _first_example(ctx.command) if ctx is not None and isinstance(failure, click.MissingParameter) else ""
    return errors.Usage(
        message, where=path, next_step=f"{f'try, for example, `{example}`, or ' if example else ''}see `{path} --help`"
    )


def _first_example(command: click.Command) -> str:
    """Return the first example in a command's help text, or an empty string if there is none."""
    lines = (line.strip() for line in (command.epilog or "").splitlines())
    return next((line for line in lines if line.startswith(("backstay ", "sudo backstay "))), "")


def _etcd_status(failure: BaseException, error: BackstayError, statuses: ExitStatuses) -> int:
    if isinstance(failure, UnsupportedOutputFormat):
        return statuses.of(Failure.OUTPUT_FORMAT)
    if isinstance(failure, click.MissingParameter):
        missing_argument = isinstance(failure.param, click.Argument)
        return statuses.of(Failure.ARGUMENTS if missing_argument else Failure.FLAGS)
    if isinstance(failure, click.BadParameter | click.NoSuchOption | click.BadOptionUsage):
        return statuses.of(Failure.FLAGS)
    if isinstance(error, errors.Usage):
        return statuses.of(Failure.ARGUMENTS)
    if isinstance(error, errors.Interrupted):
        return statuses.of(Failure.INTERRUPTED)
    if isinstance(error, _CREDENTIALS):
        return statuses.of(Failure.CREDENTIALS)
    return statuses.of(Failure.OTHER)


def _innermost_line(failure: BaseException) -> str:
    frames = traceback.extract_tb(failure.__traceback__)
    ours = [frame for frame in frames if "backstay" in PurePath(frame.filename).parts] or frames
    return f"{PurePath(ours[-1].filename).name}:{ours[-1].lineno}" if ours else ""
