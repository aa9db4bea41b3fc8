"""Group object deletions and edits ("losses") into incidents. An incident usually affects many objects in quick
succession.

To find the start of an incident, the search goes back in time from its last loss. It continues while there is a sign
that the incident began earlier:

* Another loss occurred shortly before, at a time when the lost objects already existed.
* A finished Job, or a dependency of the lost objects, was deleted shortly before.
* The namespace, CRD or owner of a lost object was already being deleted.
* A deleted Helm release record was already marked as uninstalling. Hooks can run long after that status is set.
* An object that the user specified is already missing.

The search normally stops at an edit to a role, binding, ServiceAccount or Secret that the incident deleted. That edit
may have revoked access, which a restore must not grant again.

An incident usually includes only the last edit of each object. An incident caused by Helm starts with the creation of
the release record, so the previous upgrade is not part of it. Unrelated incidents can occur while a namespace is
Terminating; the most recent one is tracked separately.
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
    """The objects that users edited or created just before a restore point. `at` is the `--at` value that selects the
    cluster as it was before those changes.
    """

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

    `first` is its earliest change. `is_named` is true if the incident affected an object that the user specified.
    `has_overwritten` is true if it affected an object for which the search looks for edits as well as deletions, such
    as one given to `--overwrite`.
    """

    def __init__(self, last: Loss) -> None:
        self.first = self.last = last
        self.first_overwritten = last
        """The incident's first change to an object for which the search looks for edits as well as deletions, such as
        one given to `--overwrite`. Defaults to the incident's last change.
        """
        self.is_named = self.has_overwritten = False
        self.deletions: dict[bytes, Loss] = {}
        """The last deletion of each user-managed object, by etcd key."""
        self.versions: dict[bytes, Loss] = {}
        """The earliest edit or deletion of each object, by etcd key."""
        self.other: Accident | None = None
        """An unrelated incident that the search passed while looking for the start of this one.

        Only the most recent is kept, because one is enough for a warning and each stored incident keeps its source
        open.
        """
        self._is_other_whole = False
        self._releases: set[HelmRelease | None] = set()
        self._upgrading = release_of(last.object.json) if revision_of(last.object.json) else None
        """The Helm release whose operation is part of this incident, if any. Updates to its release records belong to
        the incident.
        """
        self._keys: set[bytes] = set()
        self._edits: dict[bytes, Loss] = {}
        self._causes: set[Reference] = set()
        self._uninstalling: set[Reference] = set()
        self._needs: set[Reference] = set()
        self._access: list[tuple[int, bytes]] = []
        """The deleted objects that granted access, such as role bindings, as a heap of (negated mod revision, etcd
        key). The most recently written object is first.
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
        """Check whether an earlier edit or creation may be part of this incident, even if it was not considered when
        the restore point was chosen.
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
        """Process the next older change (`loss`), and add it to the incident if it belongs to it. Return False once the
        search has gone past the start of the incident.
        """
        self._note_access_edits(loss)
        is_near = self._is_near(loss)
        if not is_near or self._is_other_edit(loss):
            # From here on, the deletion of an owner is too early to have caused the incident. The deletion of a
            # namespace or CRD still could have, because these can be Terminating indefinitely.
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

        An object that granted access may have been edited, for example to remove a user, before the incident deleted
        it. A restore point from before that edit would grant the old access again. If such an edit came after `loss`,
        the incident therefore does not normally start before the edit.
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
        """Check whether `loss` is an edit that must not be merged with this incident's edits. This applies to an
        earlier edit of an object that the incident also edited, and to the end of an earlier Helm upgrade.
        """
        if loss.change is not Change.CHANGED:
            return False
        if revision_of(loss.object.json):
            return not loss.is_in_gap and release_of(loss.object.json) != self._upgrading
        return loss.object.key in self._edits

    def _has_created(self, creation: Loss) -> bool:
        """Check whether an object that was created just before the incident's earliest known change was created as part
        of the incident.
        """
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
    """Raised when the search for incidents reaches revision history that cannot be read. That history may contain an
    older incident. If the search was still looking for the start of an incident, `unfinished` is that incident.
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
        # If the history does not include the start of a deletion, the search for it may have gone past an earlier,
        # unrelated incident. Yield that incident next.
        other = accident.other
        accident = other if other is not None and other.last.revision < accident.first.revision else None


def deletions_around(accident: Accident, everywhere: Iterable[Loss]) -> list[Loss]:
    """Return the deletions anywhere in the cluster that belong to incidents overlapping `accident` in time.
    `everywhere` lists all deletions and edits in the cluster, newest first.

    Kubernetes can take arbitrarily long to empty a deleted namespace or CRD, so the objects inside may be deleted much
    later. They are included only if the deletion of the namespace or CRD itself is included.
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
