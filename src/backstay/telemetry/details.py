"""Verbose output for `-v`: user-facing messages without timestamps. The messages are also written to the diagnostic log."""

import logging

details_log = logging.getLogger("backstay.details")


def log_detail(sentence: str) -> None:
    """Print `sentence` to stderr if `-v` was given. The message must not contain etcd values or secrets."""
    details_log.info("%s", sentence)
