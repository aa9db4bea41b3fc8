"""Errors related to labs, which are practice disaster scenarios."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class LabRefused(BackstayError):
    kind = ErrorKind(
        code="lab-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Labs can only be run as a non-root user on a machine without Kubernetes, so that a mistyped path "
        "cannot harm a real cluster.",
        next_step="log in as a non-root user on another machine, such as a laptop, and run `backstay lab`",
    )


class LabUnknown(BackstayError):
    kind = ErrorKind(
        code="lab-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="There is no lab with that name.",
        next_step="run `backstay lab` to list all labs",
    )


class LabAbsent(BackstayError):
    kind = ErrorKind(
        code="lab-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="No lab is running.",
        next_step="run `backstay lab resume` to continue a paused lab, or `backstay lab start` to start the next lab",
    )


class LabFailed(BackstayError):
    kind = ErrorKind(
        code="lab-failed",
        exit_status=ExitStatus.ERROR,
        side=Side.BACKSTAY,
        meaning="The lab's failure scenario could not be set up, or the reference solution did not fix it.",
        next_step="run `backstay lab clean`, then start the lab again",
        retryable=True,
    )


class LabBusy(BackstayError):
    kind = ErrorKind(
        code="lab-busy",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.YOU,
        meaning="Another command is starting or stopping a lab.",
        next_step="wait for the other command to finish",
        retryable=True,
    )
