"""Makes every process of the installed backstay use the simulated clock. Running processes also see the clock jump."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.runtime.clock import SystemClock

SystemClock.now = lambda _: datetime.now(UTC) + timedelta(seconds=float(Path("/opt/site/offset").read_text()))
