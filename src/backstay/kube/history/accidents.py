"""Groups losses into accidents. An accident deletes or changes many objects, one after the other.

So an accident reaches back from its last loss:

* while there is another loss shortly before, and the lost objects already existed then,
* while a finished Job, or an object that the lost ones need, was deleted shortly before,
* while the namespace, the definition or the owner of a lost object was already being deleted,
* while a deleted record of Helm was marked as uninstalling, because hooks can run for long after that mark,
* while an object that the user has named is missing.

It does not reach back past an edit of a deleted role, binding, ServiceAccount or Secret, which may have revoked access.

It has only the last edit of each object. If Helm has caused it, it begins with the creation of Helm's record, and does not
reach into the upgrade before. While a namespace is Terminating, another accident can happen. The last such one is kept apart.
"""

import heapq
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from itertools import tee
from typing import NamedTuple

from backstay.kube.access_control import grants_access
from backstay.kube.compare import Change
from backstay.kube.export.references import CONTAINERS, Reference
from backstay.kube.helm import HelmRelease, is_pending, is_uninstalling, release_of, revision_of
from backstay.kube.history.edits import last_write, may_be_restore
from backstay.kube.history.losses import NEAR, NEAR_WRITES, Horizon, Loss
from backstay.kube.objects import Objects
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject
from backstay.text.plural import counted
from backstay.text.values import Revision


class EarlierChanges(NamedTuple):
    """The objects that people changed or added just before a state, and the --at of the state before all of that."""

    objects: Mapping[Reference, Change]
    at: str


class Reach(NamedTuple):
    """How far an accident reaches: the objects that it has `edited`, and its end, if a history has that."""

    edited: frozenset[Reference] = frozenset()
    last_revision: int | None = None
    last_time: datetime | None = None

    def is_edit_of(self, reference: Reference) -> bool:
        return reference in self.edited

    def is_followed_by(self, obj: JsonObject) -> bool:
        """Whether the last write of `obj` is close enough to be a part of the accident, as when a tool prunes and then applies."""
        if self.last_time is not None and (written := last_write(obj)):
            return written <= f"{self.last_time + NEAR:%Y-%m-%dT%H:%M:%S}Z"
        version = text(obj, "metadata", "resourceVersion")
        return (
            self.last_revision is not None and version.isdecimal() and int(version) <= self.last_revision + NEAR_WRITES
        )


class Accident:
    """`first` is its earliest loss. The other attributes say whether it has hit objects that the user has named or overwrites."""

    def __init__(self, last: Loss) -> None:
        self.first = self.last = last
        self.first_overwritten = last
        """Its earliest loss of an object to overwrite; without one, its last loss."""
        self.is_named = self.has_overwritten = False
        self.deletions: dict[bytes, Loss] = {}
        """The last deletion of each object whose content people decide, by its key."""
        self.versions: dict[bytes, Loss] = {}
        """The earliest edit or deletion of each object, by its key."""
        self.other: Accident | None = None
        """The last accident that it has reached past. One is enough to warn, and each keeps its source open."""
        self._is_other_whole = False
        self._releases: set[HelmRelease | None] = set()
        self._upgrading = release_of(last.object.json) if revision_of(last.object.json) else None
        """The release whose records may have changed within this accident."""
        self._keys: set[bytes] = set()
        self._edits: dict[bytes, Loss] = {}
        self._causes: set[Reference] = set()
        self._uninstalling: set[Reference] = set()
        self._needs: set[Reference] = set()
        self._access: list[tuple[int, bytes]] = []
        """A heap of the deleted objects that granted access, with the negated revision of their last write."""
        self._has_named, self._created = True, 0
        self._add(last)

    def __str__(self) -> str:
        namespaces = [loss for loss in self.deletions.values() if loss.object.identity.kind == "Namespace"]
        main = min(namespaces or self.versions.values(), key=lambda loss: loss.revision)
        identity, others = main.object.identity, len(self._keys) - 1
        name = "/".join(filter(None, (identity.namespace, identity.name)))
        more = f" along with {counted(others, 'other object')}" if others else ""
        return f"{identity.kind.lower() or identity.resource} {name} was {main.change.value}{more}"

    @property
    def time(self) -> datetime | None:
        """When it began, if the archive or a Terminating namespace tells that."""
        first = self.first
        if first.is_in_gap:
            return None
        if first.time is not None or first.object.identity.kind != "Namespace":
            return first.time
        after = first.losses.objects.at(Revision(first.revision + 1)).read(first.object.key)
        with suppress(ValueError):
            return datetime.fromisoformat(text(after and after.json, "metadata", "deletionTimestamp"))
        return None

    @property
    def may_be_restore(self) -> bool:
        """Whether its edits may be those of an earlier `kube restore --overwrite`."""
        edits = [edit for edit in self._edits.values() if edit.losses.differs(edit.object, edit.after)]
        return bool(edits) and all(may_be_restore(edit.object.json, edit.after) for edit in edits)

    @property
    def reach(self) -> Reach:
        edited = frozenset(Reference.to(edit.object.identity) for edit in self._edits.values())
        return Reach(edited) if self.last.is_in_gap else Reach(edited, self.last.revision, self.last.time)

    @property
    def state_before(self) -> Objects:
        return self.first.losses.objects.at(self.first.revision)

    def newer_versions(self) -> list[Loss]:
        """The deletions of objects that were created or changed after the accident began. The state before it lacks these."""
        first = self.first
        deletions = {**(self.other.deletions if self.other else {}), **self.deletions}
        written = [loss for loss in deletions.values() if loss.object.mod_revision > first.revision]
        if not written:
            return []
        before = self.state_before
        authored = [loss for loss in written if loss.losses.was_authored(loss.object, before)]
        return [
            loss
            for loss in authored
            if (old := before.read(loss.object.key)) is None or loss.losses.differs(loss.object, old.json)
        ]

    def undoes(self, earlier: Accident) -> bool:
        """Whether it has given an object the content from before `earlier`."""
        pairs = ((earlier._edits[key], self._edits[key]) for key in self._edits.keys() & earlier._edits.keys())
        return any(not old.losses.differs(old.object, new.after) for old, new in pairs)

    def may_begin_with(self, change: Loss) -> bool:
        """Whether an earlier edit or addition may be a part of this accident, although it has not decided the state."""
        obj = change.object
        is_deleted_later = obj.key in self._keys and obj.key not in self._edits
        return self._is_near(change) and not is_deleted_later and not change.losses.is_named(obj.identity)

    def _is_near(self, loss: Loss) -> bool:
        return self.first.follows(loss) and loss.revision >= self._created

    def may_begin_before(self, horizon: Horizon) -> bool:
        """Whether a loss behind `horizon` could belong to this accident."""
        is_near = horizon.is_near(self.first) and horizon.revision > self._created
        has_begun = bool(self._uninstalling) or any(cause.kind in CONTAINERS for cause in self._causes)
        return is_near or not self._has_named or has_begun

    def reach_back(self, loss: Loss) -> bool:
        """Take the next older loss if it belongs to this accident. Returns False if the accident began after it."""
        self._note_access_edits(loss)
        is_near = self._is_near(loss)
        if not is_near or self._is_other_edit(loss):
            # An owner that was missing for long is no cause. A namespace may be Terminating for any time.
            self._causes = {cause for cause in self._causes if cause.kind in CONTAINERS}
            if self._has_named and not self._causes and not self._uninstalling:
                return False
        if loss.change is Change.CREATED:
            if is_near and self._has_created(loss):
                self._add(loss)
            return True
        reference = Reference.to(loss.object.identity)
        goes_along = is_near and (reference in self._needs or loss.losses.is_finished_and_kept(loss.object))
        is_cause = reference in self._causes or reference in self._uninstalling
        is_related = loss.change is Change.DELETED and (is_cause or goes_along)
        if is_related or ((is_near or not self._has_named) and loss.losses.includes(loss.object)):
            self._add(loss)
        else:
            self._reach_past(loss)
        return True

    def _note_access_edits(self, loss: Loss) -> None:
        """Treat an edit of access after `loss` like a creation, because the state before `loss` would grant the old access."""
        while self._access and -self._access[0][0] > loss.revision and self._is_near(loss):
            _, key = heapq.heappop(self._access)
            last = self.deletions[key].object
            old = loss.losses.objects.at(loss.revision).read(key)
            if old is not None and loss.losses.is_edit_of(old, last):
                self._created = max(self._created, last.mod_revision)

    def _reach_past(self, loss: Loss) -> None:
        """Give `other` a deletion that has nothing to do with this accident."""
        losses = loss.losses
        if self._is_other_whole or loss.change is not Change.DELETED or not losses.includes(loss.object):
            return
        if not losses.is_authored(loss.object) or losses.ending_containers(loss) & self._causes:
            return
        if self.other is None:
            self.other = Accident(loss)
        else:
            self._is_other_whole = not self.other.reach_back(loss)

    def _is_other_edit(self, loss: Loss) -> bool:
        """Whether it is an earlier edit of the same object, or the end of an earlier upgrade by Helm."""
        if loss.change is not Change.CHANGED:
            return False
        if revision_of(loss.object.json):
            return not loss.is_in_gap and release_of(loss.object.json) != self._upgrading
        return loss.object.key in self._edits

    def _has_created(self, creation: Loss) -> bool:
        """Whether a creation just before belongs to this accident."""
        obj = creation.object
        if revision_of(obj.json):
            record = self.state_before.read(obj.key) if release_of(obj.json) in self._releases else None
            return record is not None and is_pending(record.json)
        return not self.first.is_in_gap and creation.losses.includes(obj)

    def _add(self, loss: Loss) -> None:
        obj, losses = loss.object, loss.losses
        if not self._keys or (losses, loss.revision) != (self.first.losses, self.first.revision):
            self.first, self._has_named = loss, losses.has_named(loss.revision)
        self._keys.add(obj.key)
        self.is_named |= losses.is_named(obj.identity)
        if loss.change is Change.CREATED:
            if revision_of(obj.json):
                self._upgrading = None
            return
        self.versions[obj.key] = loss
        self._releases.add(release_of(obj.json))
        if losses.counts_edits(obj.identity):
            self.has_overwritten, self.first_overwritten = True, loss
        if not revision_of(obj.json):  # Helm creates its record first, and changes it last
            self._created = max(self._created, obj.create_revision)
        if loss.change is Change.CHANGED:
            self._edits[obj.key] = loss
        elif is_uninstalling(obj.json):
            self._uninstalling.add(Reference.to(obj.identity))
        else:
            self._uninstalling.discard(Reference.to(obj.identity))
            if losses.is_authored(obj) and obj.key not in self.deletions:
                self.deletions[obj.key] = loss
                if grants_access(obj):
                    heapq.heappush(self._access, (-obj.mod_revision, obj.key))
            self._needs |= losses.needs(loss)
            self._causes = (self._causes - {Reference.to(obj.identity)}) | losses.causes(loss)


class BeyondHorizon(Exception):
    """The next accident, or the beginning of the `unfinished` one, may lie in history that cannot be read."""

    def __init__(self, unfinished: Accident | None) -> None:
        super().__init__()
        self.unfinished = unfinished


def accidents(found: Iterable[Loss | Horizon]) -> Iterator[Accident]:
    """The accidents of the scope, newest first. `found` are all losses, newest first. A creation alone is no accident.

    Raises `BeyondHorizon` after the last accident that is certain.
    """
    accident = None
    for loss in found:
        if isinstance(loss, Horizon):
            if accident is not None and not accident.may_begin_before(loss):
                yield accident
                accident = None
            raise BeyondHorizon(accident)
        if accident is not None and not accident.reach_back(loss):
            yield accident
            accident = None
        if accident is None and loss.change is not Change.CREATED and loss.losses.includes(loss.object):
            accident = Accident(loss)
    while accident is not None:
        yield accident
        # The history may lack the beginning of a deletion. Then the search for it has reached past an earlier accident.
        other = accident.other
        accident = other if other is not None and other.last.revision < accident.first.revision else None


def deletions_around(accident: Accident, everywhere: Iterable[Loss]) -> list[Loss]:
    """All deletions of the accidents that overlap `accident`. `everywhere` has the losses of the whole cluster, newest first.

    Kubernetes may empty a deleted namespace or definition at any later time. So its objects count only if it counts itself.
    """
    first_pass, second_pass = tee((loss, _ending_containers(loss)) for loss in everywhere)
    direct = _overlapping(accident, (loss for loss, containers in first_pass if not containers))
    deleted = {Reference.to(loss.object.identity) for loss in direct}
    if not any(reference.kind in CONTAINERS for reference in deleted):
        return direct
    whole = _overlapping(accident, (loss for loss, containers in second_pass if not containers or containers & deleted))
    return list({(loss.revision, loss.object.key): loss for loss in (*whole, *direct)}.values())


def _ending_containers(loss: Loss) -> set[Reference]:
    return loss.losses.ending_containers(loss) if loss.losses.includes(loss.object) else set()


def _overlapping(accident: Accident, losses: Iterable[Loss]) -> list[Loss]:
    found: list[Loss] = []
    for other in accidents(losses):
        if other.first.revision <= accident.last.revision and other.last.revision >= accident.first.revision:
            found += other.deletions.values()
        if other.first.revision <= accident.first.revision:
            break
    return found
