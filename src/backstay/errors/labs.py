"""Errors of the labs: disasters to practise on."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class LabRefused(BackstayError):
    kind = ErrorKind(
        code="lab-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Labs run only as an ordinary user on a machine without Kubernetes, so that a mistyped path cannot damage a "
        "real cluster.",
        next_step="log in as an ordinary user on another machine, a laptop for instance, and type `backstay lab`",
    )


class LabUnknown(BackstayError):
    kind = ErrorKind(
        code="lab-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="No lab has that name.",
        next_step="`backstay lab` lists all labs",
    )


class LabAbsent(BackstayError):
    kind = ErrorKind(
        code="lab-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="No lab is running.",
        next_step="`backstay lab resume` continues a paused lab; `backstay lab start` starts the next lab",
    )


class LabFailed(BackstayError):
    kind = ErrorKind(
        code="lab-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="The broken state of a lab could not be created, or its reference solution did not solve it.",
        next_step="run `backstay lab clean`, then start the lab again",
        retryable=True,
    )


class LabBusy(BackstayError):
    kind = ErrorKind(
        code="lab-busy",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another command is starting or stopping a lab.",
        next_step="wait until the other command has ended",
        retryable=True,
    )
