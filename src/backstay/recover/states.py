"""The states of a recovery or a repair, and the events between them. Each event is a line in the journal.

A plan to stand by begins as STOPPING, and every other plan as RUNNING. The steps of a plan do not change
its state. A process that is killed leaves the state as it was, and the next one repeats the step that was not done.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, StrEnum, auto
from typing import Any

NEW_HOST_STEP = "kubelet"
"""Only the plan for a new machine has this step."""


class Task(StrEnum):
    """The kind of a plan."""

    BOOTSTRAP = "recover"
    JOIN = "join"
    STAND_BY = "stand-by"


class State(Enum):
    """How far a plan has come."""

    RUNNING = auto()
    FINISHED = auto()
    ROLLING_BACK = auto()
    OLD_DATA_BACK = auto()
    """The rollback has moved the old directories back, so their names no longer show its progress."""
    ROLLED_BACK = auto()

    STOPPING = auto()
    STANDING_BY = auto()
    LEAVING_STANDBY = auto()
    STARTED_AGAIN = auto()
    """The host no longer stands by. The recovery before this plan counts again."""


class Event(StrEnum):
    """The `kind` of a line that changes the state."""

    FINISH = "finished"
    BEGIN_ROLLBACK = "rolling-back"
    PUT_OLD_DATA_BACK = "old-data-back"
    END_ROLLBACK = "rolled-back"
    START_AGAIN = "started-again"


TRANSITIONS: Mapping[tuple[State, Event], State] = {
    (State.RUNNING, Event.FINISH): State.FINISHED,
    (State.RUNNING, Event.BEGIN_ROLLBACK): State.ROLLING_BACK,
    (State.RUNNING, Event.END_ROLLBACK): State.ROLLED_BACK,  # a repair that ends before its first step
    (State.FINISHED, Event.BEGIN_ROLLBACK): State.ROLLING_BACK,
    (State.ROLLING_BACK, Event.PUT_OLD_DATA_BACK): State.OLD_DATA_BACK,
    (State.ROLLING_BACK, Event.END_ROLLBACK): State.ROLLED_BACK,  # no new data had been written
    (State.OLD_DATA_BACK, Event.END_ROLLBACK): State.ROLLED_BACK,
    # A host that stands by
    (State.STOPPING, Event.FINISH): State.STANDING_BY,
    (State.STOPPING, Event.BEGIN_ROLLBACK): State.LEAVING_STANDBY,
    (State.STOPPING, Event.START_AGAIN): State.STARTED_AGAIN,
    (State.STANDING_BY, Event.BEGIN_ROLLBACK): State.LEAVING_STANDBY,
    (State.STANDING_BY, Event.START_AGAIN): State.STARTED_AGAIN,
    (State.LEAVING_STANDBY, Event.END_ROLLBACK): State.ROLLED_BACK,
    (State.LEAVING_STANDBY, Event.START_AGAIN): State.STARTED_AGAIN,
}

UNFINISHED = frozenset({State.RUNNING, State.ROLLING_BACK, State.OLD_DATA_BACK})
"""The data directory may be half exchanged, so no new recovery may begin."""
ON_STANDBY = frozenset({State.STOPPING, State.STANDING_BY, State.LEAVING_STANDBY})
"""The control plane is stopped, and the next plan takes over its manifests."""
IN_ROLLBACK = frozenset({State.ROLLING_BACK, State.OLD_DATA_BACK, State.LEAVING_STANDBY})
"""The plan can no longer be resumed."""


def task_of(lines: Sequence[Mapping[str, Any]]) -> Task:
    """The task of the journal with these `lines`. The first release had only one task, and did not write its name."""
    return Task(lines[0].get("task", Task.BOOTSTRAP))


def state_of(lines: Sequence[Mapping[str, Any]]) -> State:
    """The state after these `lines` of a journal."""
    state = State.STOPPING if task_of(lines) is Task.STAND_BY else State.RUNNING
    for line in lines:
        state = TRANSITIONS.get((state, line["kind"]), state)
    return state
