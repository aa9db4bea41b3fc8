"""The state machine of a recovery or repair. Each event is recorded as a line in the journal.

A standby plan starts in STOPPING, and all other plans start in RUNNING. Individual steps do not change the state. If
the process is killed, the state is unchanged and the next process repeats the incomplete step.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, StrEnum, auto
from typing import Any

NEW_HOST_STEP = "kubelet"
"""The name of the step that is used only when recovering onto a new machine."""


class Task(StrEnum):
    """The type of a recovery plan."""

    BOOTSTRAP = "recover"
    JOIN = "join"
    STAND_BY = "stand-by"


class State(Enum):
    """The execution state of a recovery plan."""

    RUNNING = auto()
    FINISHED = auto()
    ROLLING_BACK = auto()
    OLD_DATA_BACK = auto()
    """The rollback has moved the old data directories back into place. The state has to be recorded because, after this
    step, the rollback's progress can no longer be inferred from the directory names.
    """
    ROLLED_BACK = auto()

    STOPPING = auto()
    STANDING_BY = auto()
    LEAVING_STANDBY = auto()
    STARTED_AGAIN = auto()
    """The host has left standby and been restarted. The last recovery before the standby is treated as the host's
    latest recovery again.
    """


class Event(StrEnum):
    """A state transition event. The value is the `kind` field of the journal line."""

    FINISH = "finished"
    BEGIN_ROLLBACK = "rolling-back"
    PUT_OLD_DATA_BACK = "old-data-back"
    END_ROLLBACK = "rolled-back"
    START_AGAIN = "started-again"


TRANSITIONS: Mapping[tuple[State, Event], State] = {
    (State.RUNNING, Event.FINISH): State.FINISHED,
    (State.RUNNING, Event.BEGIN_ROLLBACK): State.ROLLING_BACK,
    (State.RUNNING, Event.END_ROLLBACK): State.ROLLED_BACK,  # A repair can be cancelled before its first step.
    (State.FINISHED, Event.BEGIN_ROLLBACK): State.ROLLING_BACK,
    (State.ROLLING_BACK, Event.PUT_OLD_DATA_BACK): State.OLD_DATA_BACK,
    (State.ROLLING_BACK, Event.END_ROLLBACK): State.ROLLED_BACK,  # The recovery had not written any new data yet.
    (State.OLD_DATA_BACK, Event.END_ROLLBACK): State.ROLLED_BACK,
    # Transitions for a host on standby.
    (State.STOPPING, Event.FINISH): State.STANDING_BY,
    (State.STOPPING, Event.BEGIN_ROLLBACK): State.LEAVING_STANDBY,
    (State.STOPPING, Event.START_AGAIN): State.STARTED_AGAIN,
    (State.STANDING_BY, Event.BEGIN_ROLLBACK): State.LEAVING_STANDBY,
    (State.STANDING_BY, Event.START_AGAIN): State.STARTED_AGAIN,
    (State.LEAVING_STANDBY, Event.END_ROLLBACK): State.ROLLED_BACK,
    (State.LEAVING_STANDBY, Event.START_AGAIN): State.STARTED_AGAIN,
}

UNFINISHED = frozenset({State.RUNNING, State.ROLLING_BACK, State.OLD_DATA_BACK})
"""The states in which the data directory may be only partly swapped, so a new recovery must not start."""
ON_STANDBY = frozenset({State.STOPPING, State.STANDING_BY, State.LEAVING_STANDBY})
"""The states of a host on standby. The next recovery plan becomes responsible for the stopped components' manifests."""
IN_ROLLBACK = frozenset({State.ROLLING_BACK, State.OLD_DATA_BACK, State.LEAVING_STANDBY})
"""The states in which a rollback is in progress, so the plan can no longer be resumed."""


def task_of(lines: Sequence[Mapping[str, Any]]) -> Task:
    """Return the task recorded in a journal. The first release supported only one task and did not record it."""
    return Task(lines[0].get("task", Task.BOOTSTRAP))


def state_of(lines: Sequence[Mapping[str, Any]]) -> State:
    """Return the state that results from replaying the journal's `lines`."""
    state = State.STOPPING if task_of(lines) is Task.STAND_BY else State.RUNNING
    for line in lines:
        state = TRANSITIONS.get((state, line["kind"]), state)
    return state
