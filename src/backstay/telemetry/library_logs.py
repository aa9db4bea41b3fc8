"""Keeps the log records of urllib3 and botocore about backstay's requests out of every log.

These libraries log paths, headers and bodies, which contain webhook URLs, session tokens and the plaintext keys sent to AWS KMS.
A program that embeds backstay may have a handler on the root logger, and still receives the records about its own requests.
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
    """Drop the records that the libraries log in this thread during the block."""
    for name in _LOGGERS:
        logging.getLogger(name).addFilter(_is_allowed)
    with _is_muted.set(True):
        yield


def _is_allowed(record: logging.LogRecord) -> bool:
    return not _is_muted.get()
