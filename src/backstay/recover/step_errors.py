"""Records a failed recovery step in the journal and adds instructions for resuming or rolling back to its error. The
step itself describes only how to fix the cause.
"""

import contextlib
from collections.abc import Iterator

from backstay import errors
from backstay.durable import target_error
from backstay.errors.suggest import advice
from backstay.host import Host
from backstay.host.control_plane import ETCD
from backstay.host.member.data_dir_swap import RestoredDataLost
from backstay.host.member.find import last_error
from backstay.recover.join.steps import IncompleteCopy, LearnerRemoved
from backstay.recover.journal import RecoveryJournal
from backstay.recover.states import IN_ROLLBACK
from backstay.runtime.clock import Clock

_NEED_ROLLBACK = (errors.RecoveryUnproven, errors.RecoveryOvertaken, RestoredDataLost)
"""The errors that require a rollback."""
_FINAL = (errors.FounderUnknown, IncompleteCopy, LearnerRemoved)
"""The errors after which a join cannot be resumed. Their messages already explain how to proceed."""
_CAUSES_DURING_START = (errors.HostRefused, errors.ComponentStuck, errors.MembershipStuck)


def resume_advice(journal: RecoveryJournal) -> str:
    """Return advice on how to resume, roll back or cancel an unfinished plan, depending on what its state allows."""
    if journal.state in IN_ROLLBACK:
        return advice("finish the rollback with `backstay recover --rollback`")
    if journal.final_failure:
        return advice("cancel this join with `backstay recover --stand-by`")
    if not journal.can_roll_back:
        return advice("continue with `backstay recover --resume`")
    return advice("continue with `backstay recover --resume`, or roll back with `backstay recover --rollback`")


def add_last_error(problem: errors.BackstayError, logged: str) -> None:
    """Append etcd's last logged error to the error for a failed start."""
    problem.why = "; ".join(filter(None, (problem.why.rstrip("."), f"etcd's last error: {logged}")))


@contextlib.contextmanager
def record_failure(
    journal: RecoveryJournal, step: str, host: Host, clock: Clock, *, has_driver: bool
) -> Iterator[None]:
    """Wrap a recovery step so that backstay errors and OS errors are recorded in the journal and explain how to
    continue.

    `has_driver` is true if a multi-host command is running the step. That command then provides the advice on how to
    continue.
    """
    began = clock.now()
    try:
        yield
    except errors.BackstayError as problem:
        is_start = (
            step in (ETCD, "start", "rollback")
            and isinstance(problem, _CAUSES_DURING_START)
            and not isinstance(problem, _FINAL)
        )
        if is_start and (logged := last_error(host, journal.plan.data_directory, began)):
            add_last_error(problem, logged)
            problem.next_step = advice("fix this error; `sudo backstay doctor` may be able to identify the cause")
        _add_failure(journal, step, problem)
        if has_driver:
            raise
        # Do not suggest resuming while members are running, because that may be unsafe. The error already explains when
        # it is safe to resume.
        if isinstance(problem, errors.MembersRunning):
            problem.next_step += advice("; to roll back, run `backstay recover --rollback`")
        elif not isinstance(problem, (*_NEED_ROLLBACK, *_FINAL)):
            problem.next_step += f"; then {resume_advice(journal)}"
        raise
    except OSError as problem:
        _add_failure(journal, step, problem)
        error = target_error(problem, journal.plan.data_directory)
        error.what += f" during recovery step `{step}`"
        error.next_step = error.next_step if has_driver else resume_advice(journal)
        raise error from problem
    except KeyboardInterrupt as problem:
        raise errors.Interrupted(
            f"the recovery was interrupted during step `{step}`", next_step=resume_advice(journal)
        ) from problem


def _add_failure(journal: RecoveryJournal, step: str, problem: Exception) -> None:
    # If the disk is full, report the step's error and not the failure to write the journal.
    with contextlib.suppress(errors.BackstayError):
        journal.add(
            "failed", step=step, why=str(problem), **({"is_final": True} if isinstance(problem, _FINAL) else {})
        )
