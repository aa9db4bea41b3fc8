"""The exit statuses of failed commands that follow etcd's tools.

`error_handler.py` uses this table. It was measured with etcdctl and etcdutl 3.5.1, 3.5.35, 3.6.16 and 3.7.3, which behave the same:
128 for a wrong number of arguments or contradicting flags, 1 for an unknown flag or an invalid value, 4 for `-w` with an
unsupported format, and 128 for an unusable certificate file. For all other failures, each command has its own status.
"""

from dataclasses import dataclass
from enum import Enum

from backstay.errors import ExitStatus


class Failure(Enum):
    """The kinds of failures with different exit statuses in etcd's tools."""

    ARGUMENTS = "arguments"
    FLAGS = "flags"
    OUTPUT_FORMAT = "output_format"
    CREDENTIALS = "credentials"
    INTERRUPTED = "interrupted"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class ExitStatuses:
    """The exit status for each `Failure` of a command."""

    arguments: int
    flags: int
    output_format: int
    credentials: int
    interrupted: int
    other: int

    def of(self, failure: Failure) -> int:
        """The exit status for `failure`."""
        status: int = getattr(self, failure.value)
        return status


def etcd_statuses(*, failure: int, bad_arguments: int = 128, interrupted: int | None = None) -> ExitStatuses:
    """The exit statuses of one of etcd's commands. The parameters are the only statuses that differ between these commands."""
    return ExitStatuses(
        arguments=bad_arguments,
        flags=1,
        output_format=4,
        credentials=128,
        interrupted=ExitStatus.INTERRUPTED if interrupted is None else interrupted,
        other=failure,
    )


BROKEN_PIPE = 141
"""128 + SIGPIPE: the status of a program whose reader closed the pipe, as in `backstay keys ... | head`."""
