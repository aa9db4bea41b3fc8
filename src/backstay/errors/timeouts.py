"""Tells a timeout from a refusal. A server that times out may only be slow, so it must not be reported as down."""

from backstay import errors


def is_timeout(problem: BaseException | None) -> bool:
    """Check whether `problem`, or an exception that caused it, is an expired deadline."""
    while problem is not None:
        if isinstance(problem, TimeoutError | errors.DeadlineExceeded | errors.CopyLate):
            return True
        problem = problem.__cause__
    return False
