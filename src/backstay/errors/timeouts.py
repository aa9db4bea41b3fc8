"""Distinguish timeouts from other failures. A server that times out may just be slow, so it must not be reported as down."""

from backstay import errors


def is_timeout(problem: BaseException | None) -> bool:
    """Check whether `problem`, or any exception in its chain of causes, is a timeout."""
    while problem is not None:
        if isinstance(problem, TimeoutError | errors.DeadlineExceeded | errors.CopyLate):
            return True
        problem = problem.__cause__
    return False
