"""Gives every process of the installed backstay the clock of the site, also while it runs."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.runtime.clock import SystemClock

SystemClock.now = lambda _: datetime.now(UTC) + timedelta(seconds=float(Path("/opt/site/offset").read_text()))
