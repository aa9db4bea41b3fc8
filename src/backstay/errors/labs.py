"""Errors of the labs: disasters to practise on."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

LAB_REFUSED = declare(
    "lab-refused",
    ExitStatus.REFUSED,
    Side.YOU,
    "Labs run only as an ordinary user on a machine without Kubernetes, so that a mistyped path cannot damage a real cluster.",
    "log in as an ordinary user on another machine, a laptop for instance, and type `backstay lab`",
)
LAB_UNKNOWN = declare(
    "lab-unknown",
    ExitStatus.USAGE,
    Side.YOU,
    "No lab has that name.",
    "`backstay lab` lists all labs",
)
LAB_ABSENT = declare(
    "lab-absent",
    ExitStatus.USAGE,
    Side.YOU,
    "No lab is running.",
    "`backstay lab resume` continues a paused lab; `backstay lab start` starts the next lab",
)
LAB_FAILED = declare(
    "lab-failed",
    ExitStatus.ERROR,
    Side.BACKSTAY,
    "The broken state of a lab could not be created, or its reference solution did not solve it.",
    "run `backstay lab clean`, then start the lab again",
    retryable=True,
)
LAB_BUSY = declare(
    "lab-busy",
    ExitStatus.TRANSIENT,
    Side.YOU,
    "Another command is starting or stopping a lab.",
    "wait until the other command has ended",
    retryable=True,
)
