"""Sample `CopyState` objects for testing the code that assesses and displays repository status."""

from dataclasses import replace
from datetime import datetime
from typing import Any

from backstay.backups.agent.copy_state import Latest, build_state
from backstay.backups.agent.destination import CopyState, Verified
from backstay.formats.assessment import NOT_ASSESSED


def sample_state(
    point: str,
    newest: datetime | None,
    verified: Verified | None,
    rebuilt: Verified | None,
    failed: Verified | None = None,
    **fields: Any,
) -> CopyState:
    """Return a minimal repository status that contains only the given information."""
    latest = Latest(point, newest, "", NOT_ASSESSED, (), verified, rebuilt, failed, None)
    return replace(build_state(latest, losses=None, contents=None, upkeep=None, recent=()), **fields)
