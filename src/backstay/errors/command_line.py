"""General command-line errors."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class Usage(BackstayError):
    kind = ErrorKind(
        code="usage",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The command-line arguments are invalid or conflict with each other.",
        next_step="run the command with --help for usage information",
    )


class CodeUnknown(BackstayError):
    kind = ErrorKind(
        code="code-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The specified code does not match any known error or finding.",
        next_step="run `backstay explain` without a code to list all codes",
    )


class Interrupted(BackstayError):
    kind = ErrorKind(
        code="interrupted",
        exit_status=ExitStatus.INTERRUPTED,
        side=Side.YOU,
        meaning="The command was interrupted before it finished.",
        next_step="run the command again",
    )


class MemoryExhausted(BackstayError):
    kind = ErrorKind(
        code="memory-exhausted",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The machine has run out of memory, or this process has reached its memory limit. No partial files "
        "were left behind.",
        next_step="increase the memory limit (`ulimit -v`, MemoryMax= in the systemd unit, or the container limit), "
        "or process less data at a time",
    )


class Unexpected(BackstayError):
    kind = ErrorKind(
        code="unexpected",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="This is a bug in backstay.",
        next_step="report this bug and include the error message; use `--log-format json` to print the traceback",
    )
