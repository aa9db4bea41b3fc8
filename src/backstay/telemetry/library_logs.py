"""Suppresses sensitive urllib3 and botocore log records for backstay's requests.

These libraries log paths, headers and bodies, which can contain webhook URLs, session tokens and plaintext keys sent to
AWS KMS. If backstay is embedded in an application, the records for the application's own requests are not suppressed.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_LOGGERS = (
    "botocore.auth",
    "botocore.endpoint",
    "botocore.parsers",
    "urllib3.connection",
    "urllib3.connectionpool",
)
_is_muted = ContextVar("is_muted", default=False)


@contextmanager
def libraries_muted() -> Iterator[None]:
    """Suppress the current thread's log records from `_LOGGERS` for the duration of the `with` block."""
    for name in _LOGGERS:
        logging.getLogger(name).addFilter(_is_allowed)
    with _is_muted.set(True):
        yield


def _is_allowed(record: logging.LogRecord) -> bool:
    return not _is_muted.get()
