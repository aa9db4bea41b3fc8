"""Errors about the command line itself."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class Usage(BackstayError):
    kind = ErrorKind(
        code="usage",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The arguments are wrong, or contradict each other.",
        next_step="add --help to the command to see its arguments",
    )


class CodeUnknown(BackstayError):
    kind = ErrorKind(
        code="code-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="No error or finding has this code.",
        next_step="run `backstay explain` without a code to list all codes",
    )


class Interrupted(BackstayError):
    kind = ErrorKind(
        code="interrupted",
        exit_status=ExitStatus.INTERRUPTED,
        side=Side.YOU,
        meaning="The command was interrupted before it had finished.",
        next_step="run the command again",
    )


class MemoryExhausted(BackstayError):
    kind = ErrorKind(
        code="memory-exhausted",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The machine is out of memory, or this process has reached its memory limit. The command left no incomplete "
        "files.",
        next_step="give the command more memory (`ulimit -v`, MemoryMax= of a unit, the limit of a container), or process less "
        "data at once",
    )


class Unexpected(BackstayError):
    kind = ErrorKind(
        code="unexpected",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="This is a defect in backstay.",
        next_step="report this defect with the text of the error; `--log-format json` prints the traceback",
    )
