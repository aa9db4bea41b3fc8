"""The Changes page, which compares two points in time. Deleted objects are listed first, grouped by kind, with the
command that restores them.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from backstay.backups.deletions.summary import ListedDeletion
from backstay.console.deletion_notices import archived_deletions, deletion_notice
from backstay.console.field_writers import writer_names, writing_entries
from backstay.console.glance import Notice
from backstay.console.object_versions import Field, field_of
from backstay.console.pages import change_list, changed_keys
from backstay.console.pages.change_list import Entry, target_of, wanted_change
from backstay.console.pages.compared_states import compared_states
from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Answer, Output, Words
from backstay.console.restore_commands import objects_back
from backstay.console.site import LIVE
from backstay.console.source_cache import State
from backstay.console.text_format import counted, estimate, full_moment, moment, read_stamp, stamp
from backstay.console.time_scale import ruler_of
from backstay.formats.deletion_timestamp import deletion_time
from backstay.kube.categories import Category, category_of
from backstay.kube.cluster_uid import why_other_cluster
from backstay.kube.compare import Change, ObjectChange
from backstay.kube.compare.redaction import shown
from backstay.kube.export.deletion_times import deletions
from backstay.kube.export.lost import Fate, Volume, lost
from backstay.kube.export.short_lived import short_lived
from backstay.kube.finalizers import unfinished_deletion
from backstay.kube.objects import Objects
from backstay.kube.objects.revision_times import Moments
from backstay.kube.safe_access import text
from backstay.kube.values import Identity
from backstay.resolve.point_in_time import live_revision
from backstay.sources import key_text
from backstay.sources.selection import Selection, seek_among
from backstay.text.values import Revision

MOST_ROWS = 200
_MOST_FIELDS = 3
_NAMED = 4
_NOBODY_KNOWN = "etcd does not record who deleted an object; check the API server’s audit log."
_OTHER_CLUSTER = (
    "The running etcd appears to be a different cluster",
    "To select an etcd cluster, start the console with --endpoints.",
)
_SIGNS = {
    Change.CREATED: ("+", "new"),
    Change.DELETED: ("−", "gone"),
    Change.CHANGED: ("~", ""),
    Change.RECREATED: ("±", ""),
}


class Difference(NamedTuple):
    """An object that differs between two states, with its first few changed fields. `more` is the number of additional
    changed fields.
    """

    change: Change
    identity: Identity
    key: bytes
    fields: tuple[Field, ...]
    more: int
    written: str = ""
    """When the object was last written, and by which field managers."""
    held: str = ""
    """For an object that is being deleted, a description of what is blocking the deletion and what will happen when it
    proceeds.
    """

    @property
    def entry(self) -> Entry:
        """This difference as an entry in a change list."""
        return Entry(self.change, self.key, self.identity if self.identity.resource else None, self.held)


class Comparison(NamedTuple):
    """The result of comparing two states. `namespaces` maps each deleted namespace to its deletion time, if known.

    `short_lived` lists unowned objects that were both created and deleted between the states.
    """

    differences: tuple[Difference, ...]
    counts: Counter[Change]
    by_itself: int
    volumes: tuple[Volume, ...]
    namespaces: dict[str, Moments | None]
    short_lived: tuple[Identity, ...]
    rollout_revisions: Counter[str]
    restored: int
    """The number of objects that were deleted and then recreated with the same content."""


class Group(NamedTuple):
    """A group of deleted objects of the same kind."""

    kind: str
    objects: int
    names: str
    target: str


class Row(NamedTuple):
    """A table row for a changed object."""

    sign: str
    tone: str
    name: str
    place: str
    target: str
    fields: Sequence[Field]
    more: int
    event: str
    written: str = ""


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/changes?from=...&to=...`."""
    if not visit.given("from") and (answer := _without_key(visit)) is not None:
        return answer
    if (states := compared_states(visit)) is None:
        return visit.page("one_state.html", "Only one point in time is available", current="changes")
    first, last = states
    wanted = visit.given("ns")
    where = ("-n", wanted) if wanted else ()
    words = _same(visit, first, last, (*where, *_kind_words(visit)))
    if (form := visit.given("as")) and visit.dataset.has_objects:
        if form == "yaml":
            return Output(_export(visit, first, last, where), "manifests", "lost.yaml")
        return Output(words, form, f"changes.{form}")
    lacks_key = last.is_running and any(backup.keys is None for backup in visit.site.backups(visit.dataset))
    with visit.states(first, last) as (before, after):
        if lacks_key:
            visit.remark("To see what was deleted before the latest backup, start the console with --identity FILE.")
        visit.dataset.has_objects = after.has_objects or before.has_objects
        if not visit.dataset.has_objects:
            return _keys(visit, before, after, first, last)
        found = visit.cache.remembered(
            (
                visit.dataset.name,
                first.at,
                first.revision,
                last.at,
                last.revision,
                before.version,
                after.version,
                wanted,
            ),
            lambda: compare(before, after, wanted or None),
        )
        frame = {**_frame(visit, before, after, first, last), "words": words}
        doubt = why_other_cluster(before.objects, after.objects) if last.is_running else ""
        is_up_to_now = last.is_running and not doubt
        listed = _listed_deletions(visit) if is_up_to_now else []
        is_searched = visit.dataset.is_repository and (
            is_up_to_now or (bool(visit.given("search")) and last.name == visit.newest.name)
        )
        archived = archived_deletions(visit, after, listed, first, last) if is_searched else []
    if doubt:
        visit.remark(f"{doubt[0].upper()}{doubt[1:]}.")
    if (change := wanted_change(visit)) is not None:
        kind = visit.given("kind")
        entries = [other.entry for other in found.differences if kind in ("", other.identity.group_resource)]
        values = change_list.contents(visit, entries, change, "object", first, last)
        return visit.page("change_list.html", values["heading"], **frame, **values)
    focus = wanted or (next(iter(found.namespaces)) if len(found.namespaces) == 1 else "")
    gone = [difference for difference in found.differences if _is_gone(difference, focus)]
    others = [difference for difference in found.differences if not _is_gone(difference, focus)]
    # Without --at, the restore also includes changes made between the backup and the deletion.
    is_last_accident = (
        (focus in found.namespaces or bool(archived))
        and first.backup is not None
        and first.is_backup
        and (last.is_running or bool(first.backup.holds))
    )
    heading, details = _OTHER_CLUSTER if doubt else _heading(found, wanted, first, last)
    earlier = [one for one in listed if one.deletion.name not in found.namespaces]
    if earlier:
        heading = _heading_of_week(listed)
    elif found.restored and not found.counts[Change.DELETED] and not doubt:
        heading = f"{counted(found.restored, 'deleted object has', 'deleted objects have')} been restored"
    elif first.backup is not None and not doubt and not found.counts[Change.DELETED]:
        since = f"{moment(first.time)} UTC" if first.time else f"revision {first.number:,}"
        heading += f" since {since}" if last.is_running else " between these two points in time"
    return visit.page(
        "changes.html", heading, **frame, notices=[*_notices(visit, earlier), *archived],
        heading=heading, details=details, found=found, is_other_cluster=bool(doubt),
        counts={change.value: found.counts[change] for change in Change},
        focus=focus, groups=_groups(visit, gone, focus), gone=len(gone),
        rollouts=found.rollout_revisions[focus] if focus else found.rollout_revisions.total(),
        held=[(difference, target_of(visit, difference.entry, first, last)) for difference in found.differences if difference.held],
        rows=[_row(visit, first, last, difference) for difference in others[:MOST_ROWS]], left=max(0, len(others) - MOST_ROWS),
        brief=found.short_lived[:MOST_ROWS], there=[volume for volume in found.volumes if volume.fate is not Fate.DELETED],
        restore=objects_back(visit, focus, Moment() if is_last_accident else first),
    )  # fmt: skip


def _listed_deletions(visit: Visit) -> Sequence[ListedDeletion]:
    """Return the deleted namespaces and CRDs that the cluster status reports. The page lists them separately, because a
    comparison does not show objects that were deleted before its starting point.
    """
    status = visit.site.status_of(visit.dataset)
    if status is None or status.deletions is None:
        return ()
    return status.deletions.within(visit.given("ns") or None).listed


def _notices(visit: Visit, listed: Sequence[ListedDeletion]) -> list[Notice]:
    return [deletion_notice(visit.site, visit.dataset, one, visit.site.clock.now()) for one in listed[:MOST_ROWS]]


def _heading_of_week(listed: Sequence[ListedDeletion]) -> str:
    subject = listed[0].subject.capitalize()
    return f"{subject} and {len(listed) - 1} more were deleted" if listed[1:] else f"{subject} was deleted"


def _without_key(visit: Visit) -> Answer | None:
    """Return a page that lists the known deletions, for a host that cannot decrypt any backup. Return None if a backup
    can be decrypted or no deletions are known.
    """
    if any(backup.keys is not None for backup in visit.site.backups(visit.dataset)):
        return None
    if not (listed := _listed_deletions(visit)):
        return None
    details = "Individual objects were not compared. To compare them, start the console with --identity FILE."
    return visit.page(
        "deletions.html", _heading_of_week(listed), current="changes", details=details, notices=_notices(visit, listed)
    )


def _frame(visit: Visit, before: State, after: State, first: Moment, last: Moment) -> dict[str, Any]:
    """Return the template variables for the page header. When a backup is compared with the running etcd, only the
    backup is marked on the timeline.
    """
    if last.is_running:
        ruler = ruler_of(visit, before, first, names=("from",))
    else:
        ruler = ruler_of(visit, after, first, last, names=("from", "to"))
    revisions = int(before.objects.revision), int(after.objects.revision)
    return {"current": "changes", "ruler": ruler, "first": first, "last": last, "revisions": revisions}


def _kind_words(visit: Visit) -> Words:
    """Return the requested resource type as a command-line argument. A value that looks like an option is dropped,
    because it cannot be a valid type.
    """
    return (visit.given("kind"),) if visit.given("kind")[:1].isalnum() else ()


def _keys(visit: Visit, before: State, after: State, first: Moment, last: Moment) -> Answer:
    """Render the Changes page for an etcd without Kubernetes data."""
    found = changed_keys.contents(visit, before, after, first, last)
    if form := visit.given("as"):
        return Output(changed_keys.same_words(visit, first, last), form, f"changes.{form}")
    template = "changed_keys.html" if wanted_change(visit) is None else "change_list.html"
    return visit.page(template, found["heading"], **_frame(visit, before, after, first, last), **found)


def compare(before: State, after: State, namespace: str | None) -> Comparison:
    """Compare two states. Secret values are redacted unless the user chose to show them."""
    answer = lost(before.objects, after.objects, namespace=namespace)
    counts: Counter[Change] = Counter()
    found, keys, listed = [], {}, 0
    for change in answer.changes:
        counts[change.change] += 1
        identity = change.identity
        if change.change is Change.DELETED and identity.resource == "namespaces":
            keys[change.key] = identity.name
        if change.change is Change.DELETED or listed >= MOST_ROWS:  # The page does not show fields for these objects.
            held = str(unfinished_deletion(change) or "")
            found.append(Difference(change.change, identity, change.key, (), 0, held=held))
        else:
            listed += 1
            found.append(_difference(change if before.show_secrets else shown(change)))
    since = Revision(min(before.objects.revision, after.objects.revision) + 1)
    times = deletions(after.objects, keys.keys(), since)
    if len(keys) == 1:  # The deletion time is shown only when a single namespace was deleted.
        times |= {key: marked for key in keys if (marked := _marked_at(after.objects, key, since))}
    namespaces = {name: times.get(key) for key, name in keys.items()}
    brief = tuple(short_lived(before.objects, after.objects, namespace))
    volumes = tuple(answer.volumes)
    return Comparison(
        tuple(found), counts, answer.by_itself, volumes, namespaces, brief, answer.rollout_revisions, answer.restored
    )


def _marked_at(objects: Objects, key: bytes, since: Revision) -> Moments | None:
    """Return a namespace's `deletionTimestamp` if the revision history contains it. This is more precise than the
    estimate from Leases and Events.
    """
    for record in objects.source.records(Selection(key, seek=seek_among({key})), since):
        if record.item.key == key and (seconds := deletion_time(record.item.value)):
            time = stamp(datetime.fromtimestamp(seconds, UTC))
            return Moments(time, time)
    return None


def _when(found: Moments | None, first: Moment, last: Moment) -> str:
    """Return a sentence that states when a deletion occurred, or an empty string if this is unknown.

    The time is the `deletionTimestamp` or the first timestamp stored after the deletion. If there is neither, a range
    is estimated with the help of the times of the two compared states.
    """
    if found is not None and (time := read_stamp(found.before)) is not None:
        return f"On {full_moment(time)}. "
    earliest = max(filter(None, (read_stamp(found.after) if found else None, first.time)), default=None)
    if earliest is None:
        return ""
    if last.time is None or last.time < earliest:
        return f"After {full_moment(earliest)}. "
    return f"This occurred {estimate(stamp(earliest), stamp(last.time))} UTC. "


def _difference(change: ObjectChange) -> Difference:
    fields = [] if change.change is Change.RECREATED else change.fields
    texts = tuple(field_of(field.path, field.before, field.after) for field in fields[:_MOST_FIELDS])
    more = max(0, len(fields) - _MOST_FIELDS)
    return Difference(change.change, change.identity, change.key, texts, more, _last_write(change))


def _last_write(change: ObjectChange) -> str:
    """Describe when and by which field managers the changed fields were written, based on the object's metadata."""
    before = change.before.json if change.before is not None and change.change is Change.CHANGED else None
    after = change.after.json if change.after is not None else None
    entries = writing_entries(before, after, () if before is None else change.fields)
    times = [text(entry, "time") for entry in entries] if before else [text(after, "metadata", "creationTimestamp")]
    time = read_stamp(max(times, default=""))
    who = ", ".join(writer_names(entries))
    return " ".join(filter(None, (moment(time) if time is not None else "", f"by {who}" if who else "")))


def _is_gone(difference: Difference, namespace: str) -> bool:
    """Check whether `difference` is a deleted object in `namespace`. An empty string matches every namespace."""
    return (
        difference.change is Change.DELETED
        and bool(difference.identity.resource)
        and _is_in(difference.identity, namespace)
    )


def _is_in(identity: Identity, namespace: str) -> bool:
    return not namespace or namespace in (
        identity.namespace,
        identity.name if identity.resource == "namespaces" else "",
    )


def _heading(found: Comparison, wanted: str, first: Moment, last: Moment) -> tuple[str, str]:
    """Return a one-sentence summary of the comparison and a second string with details."""
    gone = found.counts[Change.DELETED]
    where = f" in {wanted}" if wanted else ""
    if len(found.namespaces) == 1:
        ((name, when),) = found.namespaces.items()
        is_held = any(other.held and other.identity.resource == "namespaces" for other in found.differences)
        return (
            f"Namespace {name} {'is being' if is_held else 'was'} deleted",
            f"{_when(when, first, last)}{_NOBODY_KNOWN}",
        )
    if found.namespaces:
        return f"{len(found.namespaces)} namespaces were deleted", f"{', '.join(found.namespaces)}. {_NOBODY_KNOWN}"
    if gone:
        return f"{counted(gone, 'object was', 'objects were')} deleted{where}", _NOBODY_KNOWN
    return changed_keys.without_deletions(found.counts, "object", where), ""


def _groups(visit: Visit, gone: Sequence[Difference], namespace: str) -> list[Group]:
    kinds: dict[tuple[str, str], list[str]] = {}
    counts = Counter(difference.identity.group_resource for difference in gone)
    for identity in sorted(
        (difference.identity for difference in gone),
        key=lambda deleted: (_sort_key(deleted), -counts[deleted.group_resource]),
    ):
        kinds.setdefault((identity.kind or identity.resource, identity.group_resource), []).append(identity.name)
    found = []
    for (kind, resource), names in kinds.items():
        more = f" and {len(names) - _NAMED:,} more" if len(names) > _NAMED else ""
        target = visit.here(list="deleted", kind=resource, ns=namespace)
        found.append(Group(kind, len(names), ", ".join(names[:_NAMED]) + more, target))
    return found


def _sort_key(identity: Identity) -> tuple[bool, int]:
    """Return a sort key that puts namespaces first, followed by workloads, Services, configuration and so on."""
    return identity.resource != "namespaces", list(Category).index(category_of(identity, is_custom=False))


def _row(visit: Visit, first: Moment, last: Moment, difference: Difference) -> Row:
    sign, tone = _SIGNS[difference.change]
    identity, target = difference.identity, target_of(visit, difference.entry, first, last)
    event = {Change.RECREATED: "deleted and recreated"}.get(difference.change, difference.change.value)
    name, scope = identity.name, f"{identity.kind or identity.resource}, {identity.namespace or 'cluster'}"
    if not identity.resource:
        name, scope = key_text(difference.key), "not a Kubernetes object"
    return Row(sign, tone, name, scope, target, difference.fields, difference.more, event, difference.written)


def _same(visit: Visit, first: Moment, last: Moment, where: Words) -> Words:
    """Return the CLI command that prints the same changes as the page."""
    old = ("--at" if first.at else "--revision", first.name) if first.name else ()
    is_revision = not last.at or last.backup is None  # True if `last` is a revision of a file or of the running etcd.
    new = ("--to-revision", str(last.number)) if last.number and is_revision else ()
    return visit.complete(
        (
            "kube",
            "lost",
            "--from",
            visit.dataset.source_of(first.at),
            *old,
            "--to",
            _source_at(visit, last),
            *new,
            *where,
        )
    )


def _source_at(visit: Visit, moment: Moment) -> str:
    if moment.is_running or live_revision(moment.at):
        return LIVE
    if moment.at and moment.number and not moment.is_backup:
        return f"{visit.dataset.source_of(moment.at)}@{moment.number}"
    return f"{visit.dataset.source_of(moment.at)}@{moment.at}" if visit.dataset.is_repository else visit.dataset.source


def _export(visit: Visit, first: Moment, last: Moment, where: Words) -> Words:
    """Return the command that exports the manifests of the deleted objects. Secrets are omitted unless the user chose
    to show them.
    """
    other = _source_at(visit, last)
    return visit.command("kube", "export", "SOURCE", *where, "--missing-in", other, "-o", "-", moment=first)
