"""Errors about the command line itself."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

USAGE = declare(
    "usage",
    ExitStatus.USAGE,
    Side.YOU,
    "The arguments are wrong, or contradict each other.",
    "add --help to the command to see its arguments",
)
CODE_UNKNOWN = declare(
    "code-unknown",
    ExitStatus.USAGE,
    Side.YOU,
    "No error or finding has this code.",
    "run `backstay explain` without a code to list all codes",
)
INTERRUPTED = declare(
    "interrupted",
    ExitStatus.INTERRUPTED,
    Side.YOU,
    "The command was interrupted before it had finished.",
    "run the command again. After an interrupted `recover`, continue with `backstay recover --resume`, or undo it with `backstay "
    "recover --rollback`",
)
MEMORY_EXHAUSTED = declare(
    "memory-exhausted",
    ExitStatus.ERROR,
    Side.YOU,
    "The machine is out of memory, or this process has reached its memory limit. The command left no incomplete files.",
    "give the command more memory (`ulimit -v`, MemoryMax= of a unit, the limit of a container), or process less data at once",
)
UNEXPECTED = declare(
    "unexpected",
    ExitStatus.ERROR,
    Side.BACKSTAY,
    "This is a defect in backstay.",
    "report this defect with the text of the error; `--log-format json` prints the traceback",
)
