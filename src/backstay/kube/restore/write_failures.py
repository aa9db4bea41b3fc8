"""Classify failed writes to the API server as temporary or permanent."""

import re

from backstay.kube.api_server import Answer
from backstay.kube.restore.steps import Cause

_TEMPORARY = frozenset({404, 429, 500, 502, 503, 504})
_TEMPORARY_WORDS = (
    "being terminated", "being deleted", "exceeded quota", "status unknown for quota", "not yet ready",
    "error looking up service account", "no API token found",
)  # fmt: skip
"""Message fragments that mark a 403 or 409 response as temporary."""
_DENIED = re.compile(r"admission webhook .* denied the request|ValidatingAdmissionPolicy .* denied request")
"""A pattern that identifies admission denials by message, because a webhook can use any status code and reason."""


class WriteFailure(Exception):
    """Raised when an object could not be written. The message gives the reason."""

    def __init__(self, why: str, cause: Cause | None = None) -> None:
        super().__init__(why)
        self.cause = cause


class NotYet(WriteFailure):
    """A temporary write failure that may succeed on a retry."""


class Refused(WriteFailure):
    """A write failure in which the object was rejected."""


def is_denial(answer: Answer) -> bool:
    """Check whether an admission webhook or policy denied the request."""
    return _DENIED.search(answer.message) is not None


def failure_of(answer: Answer) -> WriteFailure:
    """Return the `WriteFailure` that corresponds to an error response."""
    is_temporary = answer.status in _TEMPORARY or (
        answer.status in (403, 409) and any(words in answer.message for words in _TEMPORARY_WORDS)
    )
    if is_temporary and not is_denial(answer):
        return NotYet(answer.message, Cause.OUTAGE)
    return Refused(answer.message, Cause.REFUSAL)
