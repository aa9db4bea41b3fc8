"""Formats the STATE column for `doctor --hosts` and `recover --hosts`."""

from backstay.cli.output.tables import Cell
from backstay.verdict.state import Status

_ON_A_TERMINAL = {Status.SERVES.value: "healthy", Status.RUNS.value: "unhealthy", Status.SILENT.value: "unreachable"}


def state_cell(state: str) -> Cell:
    """Return the table cell for a host's status. Piped output uses the same value as JSON because scripts may parse it."""
    return Cell(state, _ON_A_TERMINAL.get(state, state))
