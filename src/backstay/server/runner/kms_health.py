"""Log a warning when a KMS plugin stops responding. A running server does not need the plugin, but cannot restart without it."""

import logging
from collections.abc import Callable
from contextlib import suppress

from backstay.errors import BackstayError
from backstay.store.encryption import Sealing
from backstay.store.request_errors import Refused
from backstay.telemetry.log import fields

PAUSE_SECONDS = 60.0

_log = logging.getLogger(__name__)


class PluginWatch:
    """A health monitor that polls the KMS plugins once a minute. `in_background` runs a function on another thread."""

    def __init__(self, in_background: Callable[[Callable[[], None]], None]) -> None:
        self._in_background = in_background
        self._asked_at = float("-inf")
        self.is_failing = False
        """Whether the most recent check of the KMS plugins failed."""

    def tick(self, now: float, sealing: Sealing | None) -> None:
        """Check the KMS plugins if a minute has passed since the last check. This is a no-op if no plugin is configured."""
        if sealing is None or sealing.ask_plugins is None or now - self._asked_at < PAUSE_SECONDS:
            return
        self._asked_at, ask = now, sealing.ask_plugins
        with suppress(Refused):  # Skip this check if too much background work is queued.
            self._in_background(lambda: self._ask(ask))

    def _ask(self, ask: Callable[[], None]) -> None:
        try:
            ask()
        except BackstayError as problem:
            if not self.is_failing:
                _log.warning(
                    "the KMS plugin is not responding. The server will keep running, but if it stops, it cannot "
                    "start again until the plugin is available",
                    extra=fields(error=str(problem)),
                )
            self.is_failing = True
        else:
            if self.is_failing:
                _log.info("the KMS plugin is responding again")
            self.is_failing = False
