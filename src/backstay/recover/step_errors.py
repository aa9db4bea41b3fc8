"""Records a failed step in the journal, and adds to its error how the recovery can go on. A step itself names only the remedy."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from backstay import errors
from backstay.durable import target_error
from backstay.errors.suggest import advice
from backstay.host.member.data_dir_swap import RestoredDataLost
from backstay.recover.join.steps import IncompleteCopy, LearnerRemoved
from backstay.recover.journal import RecoveryJournal
from backstay.recover.states import IN_ROLLBACK

FINISH_ROLLBACK = "finish the rollback with `backstay recover --rollback`"
_RESUME_OR_ROLL_BACK = (
    "continue with `backstay recover --resume`, or restore the old state with `backstay recover --rollback`"
)

_NEED_ROLLBACK = (errors.RecoveryUnproven, RestoredDataLost)
"""The remedy of these errors is a rollback."""
_NEED_DECISION = (errors.FounderUnknown, errors.MembersRunning, LearnerRemoved)
"""After these errors, resuming may be wrong. Their remedies say how to go on."""


@contextlib.contextmanager
def record_failure(journal: RecoveryJournal, step: str, *, has_driver: bool) -> Iterator[None]:
    """Run one step in the `with` block. With `has_driver`, the command for all hosts says how to go on, and this host does not."""
    resume_advice = advice(FINISH_ROLLBACK if journal.state in IN_ROLLBACK else _RESUME_OR_ROLL_BACK)
    try:
        yield
    except errors.BackstayError as problem:
        _add_failure(journal, step, problem)
        if has_driver:
            raise
        if isinstance(problem, _NEED_DECISION):
            problem.next_step += advice("; `backstay recover --rollback` restores the old state")
        elif not isinstance(problem, (*_NEED_ROLLBACK, IncompleteCopy)):
            problem.next_step += f"; then {resume_advice}"
        raise
    except OSError as problem:
        _add_failure(journal, step, problem)
        error = target_error(problem, journal.plan.data_directory)
        error.what += f" in the step `{step}` of the recovery"
        error.next_step = error.next_step if has_driver else resume_advice
        raise error from problem
    except KeyboardInterrupt as problem:
        raise errors.INTERRUPTED.error(
            f"the recovery was interrupted in the step `{step}`", next_step=resume_advice
        ) from problem


def _add_failure(journal: RecoveryJournal, step: str, problem: Exception) -> None:
    with contextlib.suppress(errors.BackstayError):  # on a full disk, the error of the step is the one to report
        journal.add("failed", step=step, why=str(problem))
