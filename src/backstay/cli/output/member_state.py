"""The STATE column in the tables of `doctor --hosts` and `recover --hosts`."""

from backstay.cli.output.tables import Cell
from backstay.verdict.state import Status

_ON_A_TERMINAL = {Status.SERVES.value: "healthy", Status.RUNS.value: "unhealthy", Status.SILENT.value: "unreachable"}


def state_cell(state: str) -> Cell:
    """Return the cell for the state of a host. Piped output has the same value as JSON, because scripts may parse it."""
    return Cell(state, _ON_A_TERMINAL.get(state, state))
