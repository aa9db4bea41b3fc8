"""Why a write has failed, and whether a later try may succeed."""

import re

from backstay.kube.api_server import Answer
from backstay.kube.restore.steps import Cause

_TEMPORARY = frozenset({404, 429, 500, 502, 503, 504})
_TEMPORARY_WORDS = (
    "being terminated", "being deleted", "exceeded quota", "status unknown for quota", "not yet ready",
    "error looking up service account", "no API token found",
)  # fmt: skip
"""An answer with status 403 or 409 and one of these texts means that a later try may succeed."""
_DENIED = re.compile(r"admission webhook .* denied the request|ValidatingAdmissionPolicy .* denied request")
"""A webhook may give its denial any status and any words."""


class WriteFailure(Exception):
    """The object was not written; the text says why."""

    def __init__(self, why: str, cause: Cause | None = None) -> None:
        super().__init__(why)
        self.cause = cause


class NotYet(WriteFailure):
    """A later try may succeed."""


class Refused(WriteFailure):
    """The server rejects the object."""


def is_denial(answer: Answer) -> bool:
    """Whether an admission webhook or policy has rejected the request."""
    return _DENIED.search(answer.message) is not None


def failure_of(answer: Answer) -> WriteFailure:
    """The exception for an answer that is not a success."""
    is_temporary = answer.status in _TEMPORARY or (
        answer.status in (403, 409) and any(words in answer.message for words in _TEMPORARY_WORDS)
    )
    if is_temporary and not is_denial(answer):
        return NotYet(answer.message, Cause.OUTAGE)
    return Refused(answer.message, Cause.REFUSAL)
