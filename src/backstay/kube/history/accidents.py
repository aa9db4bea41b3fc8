"""Group object deletions and edits ("losses") into incidents. An incident usually affects many objects in quick
succession.

Starting from its last loss, an incident is extended backwards while any of the following is true:

* Another loss occurred shortly before, and the lost objects already existed at that time.
* A finished Job, or a dependency of the lost objects, was deleted shortly before.
* The namespace, CRD or owner of a lost object was already being deleted.
* A deleted Helm release record was marked as uninstalling. Hooks can run for a long time after that status is set.
* An object that the user specified is missing.

An incident is not extended past an edit to a deleted role, binding, ServiceAccount or Secret, because that edit may
have revoked access.

An incident includes only the last edit of each object. An incident caused by Helm starts with the creation of the
release record and does not include the previous upgrade. Unrelated incidents can occur while a namespace is
Terminating, and the most recent of these is tracked separately.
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
    """The objects that users changed or added just before a restore point, and the `--at` value that precedes those changes."""

    objects: Mapping[Reference, Change]
    at: str


class Reach(NamedTuple):
    """The extent of an incident: the objects that were edited and, if known, the revision and time at which it ended."""

    edited: frozenset[Reference] = frozenset()
    last_revision: int | None = None
    last_time: datetime | None = None

    def is_edit_of(self, reference: Reference) -> bool:
        return reference in self.edited

    def is_followed_by(self, obj: JsonObject) -> bool:
        """Check whether `obj` was last written soon enough after the incident to be part of it. For example, a tool may
        prune objects and then apply new ones.
        """
        if self.last_time is not None and (written := last_write(obj)):
            return written <= f"{self.last_time + NEAR:%Y-%m-%dT%H:%M:%S}Z"
        version = text(obj, "metadata", "resourceVersion")
        return (
            self.last_revision is not None and version.isdecimal() and int(version) <= self.last_revision + NEAR_WRITES
        )


class Accident:
    """An incident: a group of related object deletions and edits.

    `first` is the earliest change. `is_named` is true if the incident affected objects that the user specified, and
    `has_overwritten` is true if it affected objects whose edits are treated as losses, such as the objects that the
    user asked to overwrite.
    """

    def __init__(self, last: Loss) -> None:
        self.first = self.last = last
        self.first_overwritten = last
        """The incident's first deletion or edit of an object whose edits are treated as losses. If it affected no such
        object, this is the incident's last deletion or edit.
        """
        self.is_named = self.has_overwritten = False
        self.deletions: dict[bytes, Loss] = {}
        """The last deletion of each user-managed object, by etcd key."""
        self.versions: dict[bytes, Loss] = {}
        """The earliest edit or deletion of each object, by etcd key."""
        self.other: Accident | None = None
        """The most recent unrelated incident that was skipped while searching backwards for the start of this one.

        Only one is kept, because that is enough for a warning and each stored incident keeps its source open.
        """
        self._is_other_whole = False
        self._releases: set[HelmRelease | None] = set()
        self._upgrading = release_of(last.object.json) if revision_of(last.object.json) else None
        """The Helm release, if any, for which changes to Helm's own release records are treated as part of this incident."""
        self._keys: set[bytes] = set()
        self._edits: dict[bytes, Loss] = {}
        self._causes: set[Reference] = set()
        self._uninstalling: set[Reference] = set()
        self._needs: set[Reference] = set()
        self._access: list[tuple[int, bytes]] = []
        """A heap of the deleted objects that granted access, with the most recently written object first. Each item is
        the negated revision of the object's last write and the object's etcd key.
        """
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
        """The start time of the incident, if it is known from the change archive or from a namespace's deletion timestamp."""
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
        """Whether the incident's edits may have been made by an earlier `kube restore --overwrite`."""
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
        """Return the deletions of user-managed objects that were created or changed after the incident started.

        The restore point is older than the incident, so it does not contain the versions that were deleted.
        """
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
        """Check whether this incident reverted an object to the content that it had before the `earlier` incident."""
        pairs = ((earlier._edits[key], self._edits[key]) for key in self._edits.keys() & earlier._edits.keys())
        return any(not old.losses.differs(old.object, new.after) for old, new in pairs)

    def may_begin_with(self, change: Loss) -> bool:
        """Check whether an earlier edit or creation may be part of this incident. It can be even if it played no part
        in choosing the restore point.
        """
        obj = change.object
        is_deleted_later = obj.key in self._keys and obj.key not in self._edits
        return self._is_near(change) and not is_deleted_later and not change.losses.is_named(obj.identity)

    def _is_near(self, loss: Loss) -> bool:
        return self.first.follows(loss) and loss.revision >= self._created

    def may_begin_before(self, horizon: Horizon) -> bool:
        """Check whether the incident may have started before `horizon`, in history that cannot be read."""
        is_near = horizon.is_near(self.first) and horizon.revision > self._created
        has_begun = bool(self._uninstalling) or any(cause.kind in CONTAINERS for cause in self._causes)
        return is_near or not self._has_named or has_begun

    def reach_back(self, loss: Loss) -> bool:
        """Extend the incident backwards in time by one deletion or change, `loss`, if that is part of the incident.
        Return False once the search has gone past the start of the incident.
        """
        self._note_access_edits(loss)
        is_near = self._is_near(loss)
        if not is_near or self._is_other_edit(loss):
            # Beyond this point, the deletion of an owner is too old to have caused the incident. Namespaces and CRDs
            # remain possible causes because they can be Terminating indefinitely.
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
        """Limit how far back the incident extends, so that a restore does not bring back old permissions.

        A deleted object that granted access may have been edited before its deletion. If that edit came after `loss`,
        restoring to a point before `loss` would grant the old access again. The edit is therefore treated like the
        creation of the object, and the incident cannot start before it.
        """
        while self._access and -self._access[0][0] > loss.revision and self._is_near(loss):
            _, key = heapq.heappop(self._access)
            last = self.deletions[key].object
            old = loss.losses.objects.at(loss.revision).read(key)
            if old is not None and loss.losses.is_edit_of(old, last):
                self._created = max(self._created, last.mod_revision)

    def _reach_past(self, loss: Loss) -> None:
        """Handle a deletion that is unrelated to this incident by adding it to a separate incident, which is stored in
        `self.other`.
        """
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
        """Check whether the change `loss` is separate from this incident's edits. This is the case if it is an earlier
        edit of an object that the incident also edited, or the end of an earlier Helm upgrade.
        """
        if loss.change is not Change.CHANGED:
            return False
        if revision_of(loss.object.json):
            return not loss.is_in_gap and release_of(loss.object.json) != self._upgrading
        return loss.object.key in self._edits

    def _has_created(self, creation: Loss) -> bool:
        """Check whether the creation of an object, just before the incident as known so far, also belongs to the incident."""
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
        # Helm creates its release record at the start of an operation and updates it at the end.
        if not revision_of(obj.json):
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
    """Raised when the search for incidents reaches revision history that cannot be read. That history may contain the
    next incident, or the start of an incident that has only been partly traced (`unfinished`).
    """

    def __init__(self, unfinished: Accident | None) -> None:
        super().__init__()
        self.unfinished = unfinished


def accidents(found: Iterable[Loss | Horizon]) -> Iterator[Accident]:
    """Group deletions and edits into incidents, and yield the incidents that affect the selected objects, newest first.

    `found` must contain all deletions and edits, newest first. The creation of an object is not an incident on its own.
    If older history cannot be read, yield the incidents that are known to be complete and then raise `BeyondHorizon`.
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
        # Continue with any earlier incident that was skipped. This can happen while searching for the start of a
        # deletion that the history does not include.
        other = accident.other
        accident = other if other is not None and other.last.revision < accident.first.revision else None


def deletions_around(accident: Accident, everywhere: Iterable[Loss]) -> list[Loss]:
    """Return the deletions of all incidents that overlap the incident `accident`. `everywhere` lists the losses of the
    whole cluster, newest first.

    Kubernetes can take arbitrarily long to delete the objects of a deleted namespace or CRD. Such objects are therefore
    included only if the deletion of the namespace or CRD itself is included.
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
