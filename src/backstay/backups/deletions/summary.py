"""Summarise deleted namespaces and CRDs for the user, with the commands to restore them. This module performs no I/O."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from backstay.backups.deletions.log import Deletion, as_time
from backstay.errors.suggest import OWN, Command, advice, arguments, fragment, options, suggest
from backstay.text.plural import counted
from backstay.text.times import day_text, moment_text
lazy from backstay.history.events import Event

MOST_SHOWN = 3
"""The maximum number of deletions to show in output that is mainly about another topic. The largest deletions are shown."""
_SAME_ACCIDENT_SECONDS = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedDeletion:
    """A deleted namespace or CRD as it is listed to the user, with the arguments of the command that restores it."""

    deletion: Deletion
    later: tuple[Deletion, ...] = ()
    """The other CRDs that were deleted in the same incident."""
    source: str
    cluster: str
    """The cluster name, or an empty string if the restore command does not need to specify it."""
    choice: Command
    """The `kube restore` arguments that select the backup and the objects to restore. They come after the source on the
    command line.
    """

    @property
    def deletions(self) -> tuple[Deletion, ...]:
        return (self.deletion, *self.later)

    @property
    def missing(self) -> int:
        """The number of objects that are known to be missing."""
        return sum(deletion.missing or 0 for deletion in self.deletions)

    @property
    def restore(self) -> Command:
        """The command that restores the deleted objects."""
        return suggest(
            OWN,
            "backstay kube restore {}{}{}",
            self.source,
            options("--cluster", filter(None, [self.cluster])),
            self.choice,
        )

    @property
    def subject(self) -> str:
        """The kind and name of the deleted resource, such as `namespace production`."""
        if self.later:
            return f"CRD {self.deletion.name} and {counted(len(self.later), 'other')}"
        return f"{'namespace' if self.deletion.is_namespace else 'CRD'} {self.deletion.name}"

    @property
    def what(self) -> str:
        """The deleted resource with its object count, if known, such as `namespace production (41 objects)`."""
        counts = [deletion.contents.objects for deletion in self.deletions if deletion.contents is not None]
        return (
            self.subject if len(counts) < len(self.deletions) else f"{self.subject} ({counted(sum(counts), 'object')})"
        )

    def when(self, now: datetime) -> str:
        """Format the time of the deletion, for example `today at 14:07 UTC`."""
        time = as_time(self.deletion.began_by)
        day = "today" if time.date() == now.date() else f"on {day_text(time, now)}"
        verb = "detected " if self.deletion.time is None else ""
        return f"{verb}{day} at {time:%H:%M} UTC"

    def details(self, now: datetime) -> str:
        """Describe whether the deleted resource has been recreated and whether its data is backed up."""
        deletion = self.deletion
        if not all(one.exists_again for one in self.deletions):
            return self._protection(now)
        if all(one.is_back for one in self.deletions):
            return (
                "It has since been recreated, but its objects are new and may be missing data that the originals "
                f"contained. {self._protection(now)}"
            )
        lacking = (
            "possibly without its objects"
            if deletion.missing is None
            else f"but is missing {counted(self.missing, 'object')}"
        )
        return f"It has been recreated, {lacking}. {self._protection(now)}"

    def _protection(self, now: datetime) -> str:
        deletion = self.deletion
        if deletion.was_emptied:
            return (
                "The objects that it contained were deleted first, so their latest changes may not have been backed up."
            )
        if deletion.saved is not None and now.timestamp() < deletion.saved.until:
            return f"It can be restored until {day_text(as_time(deletion.saved.until), now)}."
        if deletion.saved is not None and deletion.is_held:
            return "It can be restored for as long as the preceding backup is on hold (protected from deletion)."
        if not deletion.needs_backup or deletion.is_compacted:
            return "An earlier backup contains it, but that copy may be out of date."
        if deletion.has_failed and deletion.revision is not None:
            return advice(
                "Its latest version could NOT be backed up and will be lost within minutes, when etcd compacts its "
                "history. Run `backstay snapshot save FILE` now to preserve that version (revision {}).",
                deletion.revision,
            )
        return "The latest version remains in etcd's history for a few minutes and will be backed up by the next run."


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletionSummary:
    """The recent deletions, largest first. If the list may be incomplete, `not_compared` contains the reason."""

    listed: tuple[ListedDeletion, ...]
    since: datetime
    """The start of the tracked period. Earlier deletions may have been missed or have expired from the log."""
    not_compared: str = ""

    def besides(self, events: Sequence[Event]) -> list[ListedDeletion]:
        """Return the deletions that are not already mentioned in a mass deletion warning."""
        named = {name for event in events for name in event.namespaces}
        return [one for one in self.listed if one.deletion.name not in named]

    def besides_keys(self, keys: Collection[bytes]) -> list[ListedDeletion]:
        """Return the listed deletions, omitting those whose keys are all in `keys`."""
        return [one for one in self.listed if any(deletion.key.encode() not in keys for deletion in one.deletions)]

    def within(self, namespace: str | None) -> DeletionSummary:
        """Return the summary filtered to `namespace`, or unfiltered if `namespace` is None."""
        listed = (one for one in self.listed if namespace in (None, one.deletion.name))
        return replace(self, listed=tuple(listed))

    def limit(self, now: datetime) -> str:
        """Return a sentence that states the period covered by the summary, or why the summary may be incomplete."""
        if self.not_compared:
            return f"The list of deleted namespaces may be incomplete: {self.not_compared}."
        return f"Namespace and CRD deletions have been tracked since {moment_text(self.since, now)} UTC."


def list_deletions(
    deletions: Sequence[Deletion], source: str, cluster: str, *, with_undone: bool = False
) -> tuple[ListedDeletion, ...]:
    """Return the deleted namespaces and CRDs that were backed up and are not fully restored, largest first. Set
    `with_undone` to include restored ones too. If a name was deleted several times, only the deletion with the most
    missing objects is listed.

    Each item includes a suggested restore command. For these commands, `source` is the location of the regular backups,
    and `cluster` is the cluster name, or empty if the command does not need it.
    """
    counts = Counter(deletion.key for deletion in deletions)
    gone = (one for one in reversed(deletions) if one.was_backed_up and (with_undone or not one.is_back))
    largest: dict[str, Deletion] = {}
    for deletion in sorted(gone, key=lambda one: -(one.missing or 0)):
        largest.setdefault(deletion.key, deletion)
    listed = []
    for accident in _accidents(list(largest.values())):
        saved = accident[0].saved_contents
        is_last = all(counts[one.key] == 1 and not one.exists_again for one in accident)
        listed.append(
            ListedDeletion(
                deletion=accident[0],
                later=tuple(accident[1:]),
                source=source if saved is None else saved.source,
                cluster="" if saved is not None and saved.is_file else cluster,
                choice=_choice(accident, is_last=is_last),
            )
        )
    return tuple(sorted(listed, key=lambda one: -one.missing))


def _accidents(deletions: Sequence[Deletion]) -> list[list[Deletion]]:
    """Group deletions into incidents. Each namespace forms its own group, while CRDs that were deleted together, such
    as those of one Helm chart, share a group.
    """
    groups: list[list[Deletion]] = []
    definitions = (one for one in deletions if not one.is_namespace)
    for deletion in sorted(definitions, key=lambda one: (one.noticed, one.revision or 0)):
        if groups and _continues(groups[-1], deletion):
            groups[-1].append(deletion)
        else:
            groups.append([deletion])
    return [[one] for one in deletions if one.is_namespace] + groups


def _continues(accident: Sequence[Deletion], deletion: Deletion) -> bool:
    """Check whether `deletion` is part of the same incident as the deletions in `accident`, and can be undone by
    restoring the same revision.
    """
    first = accident[0]
    if (
        first.revision is None
        or deletion.revision is None
        or bool(first.saved_contents) != bool(deletion.saved_contents)
    ):
        return False
    is_soon = abs(deletion.began_by - accident[-1].began_by) <= _SAME_ACCIDENT_SECONDS
    return is_soon and deletion.create_revision <= first.revision


def notice_text(listed: Sequence[ListedDeletion], host: str, now: datetime) -> str:
    """Return the text of a single notification about the `listed` deletions. It describes the first `MOST_SHOWN` and
    gives the number of the others. `host` is the host that sends it.
    """
    lines = []
    for one in listed[:MOST_SHOWN]:
        saved = one.deletion.saved
        lines += [
            f"Deleted: {one.what}, {one.when(now)}. {one.details(now)}",
            advice("To restore it, run this on {}: `{}`", (saved and saved.host) or host, one.restore),
        ]
        if one.deletion.state and "--at" not in one.choice.option_names:
            lines.append(
                advice(
                    "If that command asks for a private key, retry with `{}`.", fragment("--at {}", one.deletion.state)
                )
            )
    if others := listed[MOST_SHOWN:]:
        lines.append(advice("`backstay status -v` shows {} more.", len(others)))
    lines.append(
        "To restore on another host, or on this host after today, add --identity with your private key. If the "
        "deletion was intentional, no action is needed."
    )
    return "".join(f"{line}\n" for line in lines)


def _choice(accident: Sequence[Deletion], *, is_last: bool) -> Command:
    """Return the `kube restore` arguments that select the objects deleted in an incident.

    `kube restore` can normally find the right backup and all of the objects automatically. If the name has been reused
    or the data is in a plain file, the arguments also specify the restore point, if it is known.
    """
    deletion = accident[0]
    definitions = arguments(f"crd/{one.name}" for one in accident)
    objects = fragment(" -n {}", deletion.name) if deletion.is_namespace else fragment(" {}", definitions)
    if deletion.saved_contents is None or deletion.revision is None:
        return objects
    if deletion.saved_contents.is_file:
        return fragment("{} --revision {}", objects, deletion.revision)
    return objects if is_last else fragment("{} --at {}", objects, deletion.state)
