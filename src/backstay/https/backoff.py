"""Repeats a request that a busy service has refused, after growing pauses."""

import logging
import random
import re
from collections.abc import Callable

from backstay.https.connection import HttpResponse
from backstay.runtime.clock import Clock

_log = logging.getLogger(__name__)

PAUSES_SECONDS = (0.5, 1.0, 2.0, 4.0)
_BUSY_STATUSES = frozenset({412, 429, 500, 502, 503, 504})
"""412 is Vault's answer if a server does not have the newest data yet."""
_BUSY_CODES = re.compile(
    rb"Thrott(?:ling|led)|TooManyRequests|RequestLimitExceeded|LimitExceededException|SlowDown|PriorRequestNotComplete|"
    rb"RequestTimeout|KMSInternalException|DependencyTimeoutException"
)
"""AWS reports some of these with status 400."""


def with_retries(ask: Callable[[], HttpResponse], clock: Clock) -> HttpResponse:
    """The answer of `ask`, which is called again while the service is busy. After the last pause, any answer is returned."""
    for pause in PAUSES_SECONDS:
        answer = ask()
        if not _is_busy(answer):
            return answer
        _log.debug("the service is busy (status %d), retrying within %.1f s", answer.status, pause)
        clock.sleep(pause * (0.5 + random.random() / 2))  # so that hosts do not all ask again at the same moment
    return ask()


def _is_busy(answer: HttpResponse) -> bool:
    return answer.status in _BUSY_STATUSES or (answer.status == 400 and bool(_BUSY_CODES.search(answer.body)))
