"""Exit statuses for the commands that emulate etcd's tools, used by `error_handler.py`.

The values were observed with etcdctl and etcdutl 3.5.1, 3.5.35, 3.6.16 and 3.7.3. In all of them, most commands use:

* 128 for a wrong number of arguments, conflicting flags or an unusable certificate file
* 1 for an unknown flag or an invalid value
* 4 for an unsupported `-w` format

For other failures, the status varies by command.
"""

from dataclasses import dataclass
from enum import Enum

from backstay.errors import ExitStatus


class Failure(Enum):
    """The categories of failure for which etcd's tools use different exit statuses."""

    ARGUMENTS = "arguments"
    FLAGS = "flags"
    OUTPUT_FORMAT = "output_format"
    CREDENTIALS = "credentials"
    INTERRUPTED = "interrupted"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class ExitStatuses:
    """A command's exit status for each `Failure` category."""

    arguments: int
    flags: int
    output_format: int
    credentials: int
    interrupted: int
    other: int

    def of(self, failure: Failure) -> int:
        """Return the exit status for a failure category."""
        status: int = getattr(self, failure.value)
        return status


def etcd_statuses(*, failure: int, bad_arguments: int = 128, interrupted: int | None = None) -> ExitStatuses:
    """Return the exit statuses for a command that emulates one of etcd's tools. Three statuses vary by command and are
    passed as arguments; the others are the same for all such commands.
    """
    return ExitStatuses(
        arguments=bad_arguments,
        flags=1,
        output_format=4,
        credentials=128,
        interrupted=ExitStatus.INTERRUPTED if interrupted is None else interrupted,
        other=failure,
    )


BROKEN_PIPE = 141
"""The exit status (128 + SIGPIPE) used when the reader closes the output pipe, as in `backstay keys ... | head`."""
