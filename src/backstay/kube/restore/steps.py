"""The plan of a restore: one step for each object, with what will happen, what happened, and why."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum

from backstay.kube.compare import FieldChange
from backstay.kube.export.references import Reference
from backstay.kube.restore.volumes import Fate
from backstay.kube.values import Identity, JsonObject


class Action(Enum):
    """What happens to an object. The values are part of the JSON output."""

    CREATE = "create"
    FINISH = "finish"
    """The object exists, but lacks parts: an earlier run was interrupted, or somebody created it again without them."""
    OVERWRITE = "overwrite"
    CONFLICT = "conflict"
    """The cluster has a different object of this name, or an address is taken. Nothing is written."""
    KEEP = "keep"
    """The cluster has the object as it is in the source."""
    LEAVE = "leave"
    """The object is not restored."""

    @property
    def writes(self) -> bool:
        return self in (Action.CREATE, Action.FINISH, Action.OVERWRITE)


@dataclass(slots=True)
class Step:
    """One object of the source. A run changes `action`, `why`, `fields` and `problem` to what has happened."""

    identity: Identity
    action: Action
    why: str = ""
    stored: JsonObject = field(default_factory=dict)
    """The object in the source; empty if nothing has to be done."""
    body: JsonObject = field(default_factory=dict)
    """The object as the server gets it, without owners."""
    owners: tuple[tuple[JsonObject, Reference], ...] = ()
    """Each owner reference in the source, and the object that it refers to."""
    former_uids: tuple[Reference, ...] = ()
    """The restored objects whose former uids this object still contains."""
    living: JsonObject | None = None
    fields: tuple[FieldChange, ...] = ()
    problem: str = ""
    """Why the cluster does not get the object, often in the server's words."""
    is_done: bool = False
    """Whether the server has the object as planned."""

    @property
    def reference(self) -> Reference:
        return Reference.to(self.identity)


@dataclass(slots=True)
class Plan:
    """All steps, in the order in which they are carried out."""

    steps: list[Step]
    volumes: dict[str, Fate] = field(default_factory=dict)
    """What happens to the data of each claim that is created, by `NAMESPACE/NAME`."""

    def of(self, *actions: Action) -> Iterator[Step]:
        """The steps with one of these actions."""
        return (step for step in self.steps if step.action in actions)

    @property
    def writing(self) -> list[Step]:
        """The steps that change the cluster."""
        return [step for step in self.steps if step.action.writes]
