"""Merges the findings from all destinations about the same data loss into a single event, and describes it.

Holds and backup IDs are left out of the description, but remain in the findings for `-v` and JSON output. This module
does no I/O.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, Command, advice, arguments, fragment, options, suggest
from backstay.text.plural import counted, plural
from backstay.text.times import moment_text
lazy from backstay.formats.break_kind import BreakKind
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.deletions import NAMESPACES
lazy from backstay.history.holds import KeptBackup, LossFinding

_MOST_NAMED = 3
_SAME_RUN = timedelta(seconds=10)
_LAST_MESSAGE_FOR = timedelta(days=1)
_HAPPENINGS = {
    None: "etcd may have lost data",
    BreakKind.NEW_HOSTS: "etcd may have lost data",
    BreakKind.WENT_BACK: "etcd was wiped or restored",
    BreakKind.OTHER_HISTORY: "etcd was wiped or restored",
    BreakKind.CHANGES_LOST: "etcd was rolled back to an earlier state",
    BreakKind.KEYS_LOST: "many keys were deleted",
    BreakKind.ALL_KEYS_LOST: "all user keys were deleted",
    BreakKind.REVERTED: "the backup host was reverted (possibly along with etcd)",
}


@dataclass(slots=True)
class Event:
    """A data loss event, with the corresponding finding and retained backup from each destination."""

    kept: dict[Finding, KeptBackup] = field(default_factory=dict)
    is_alone: bool = True
    """Whether this is the only unresolved data loss event. If so, `hold remove` does not need `--at` to select it."""

    @property
    def finding(self) -> Finding:
        """The finding that points to the best backup for the operator to restore.

        Repositories are preferred over plain files, and newer backups over older ones. If the latest backup run wrote
        to several destinations, the first destination is used.
        """
        oldest = max(kept.since for kept in self.kept.values()) - _SAME_RUN
        return min(self.kept, key=lambda one: (self.kept[one].is_plain, -min(self.kept[one].since, oldest).timestamp()))

    @property
    def backup(self) -> KeptBackup:
        return self.kept[self.finding]

    @property
    def places(self) -> list[str]:
        return list(dict.fromkeys(finding.subject for finding in self.kept))

    @property
    def name(self) -> str:
        """The time of the event's backup, in the format accepted by `hold remove --at`."""
        return f"{self.backup.since:%Y-%m-%dT%H:%M:%SZ}"

    @property
    def last_saved(self) -> datetime:
        """The time of the latest restore point before the data loss, across all destinations. If the loss was a
        deletion of keys, this is the time of the preceding backup.
        """
        return max(self._saved_in(kept) for kept in self.kept.values())

    def _saved_in(self, kept: KeptBackup) -> datetime:
        return self.backup.since if self.backup.is_deletion else kept.saved_until or kept.since

    @property
    def is_over(self) -> bool:
        """Whether enough keys have been restored to clear the warning."""
        return self.finding.severity is Severity.NOTE

    @property
    def deletion(self) -> MassDeletion | None:
        return next(filter(None, (kept.deletion for kept in (self.backup, *self.kept.values()))), None)

    @property
    def namespaces(self) -> list[str]:
        """The namespaces mentioned in the event's warning."""
        return list(_main_namespaces(self.deletion)) if self.deletion and not self.is_over else []

    def is_news(self, now: datetime) -> bool:
        """Check whether the event should be reported. This is the case while its warning is active, and for a short
        time afterwards if some keys are still missing.
        """
        if not self.is_over:
            return True
        found = self.deletion
        return bool(
            found and found.missing and found.restored and (now - _LAST_MESSAGE_FOR).timestamp() < found.restored
        )

    def what(self, *, with_names: bool = True) -> str:
        """Describe what happened. Namespace names are omitted if `with_names` is false, as it is for the status summary
        and for alerts.
        """
        if self.deletion is not None:
            return describe_deletion(self.deletion, with_names=with_names)
        if self.backup.counts:
            return "the number of user keys dropped from {} to {}".format(*self.backup.counts)
        return _HAPPENINGS[self.backup.kind]

    def when(self, now: datetime) -> str:
        """Describe when the loss occurred, for example `between 02:00 and 08:37 UTC`."""
        since, until = self._times(now)
        return f"between {since} and {until} UTC"

    def sentence(self, now: datetime, *, with_names: bool = True) -> str:
        """Describe what happened and when. If the warning about the deletion has already cleared, describe which keys
        are still missing instead.
        """
        if self.is_over and self.deletion is not None:
            return _describe_rest(self.deletion, with_names=with_names)
        return f"{self.what(with_names=with_names)} {self.when(now)}"

    def protection(self, now: datetime) -> str:
        """Return a sentence that explains where the lost data is backed up."""
        saved = f"{self._times(now)[0]} UTC"
        if self.last_saved - self.backup.since > _SAME_RUN:
            newest = (one for one, kept in self.kept.items() if self.last_saved - self._saved_in(kept) <= _SAME_RUN)
            places = _listed(list(dict.fromkeys(finding.subject for finding in newest)))
            return f"The last restore point before the data loss is from {saved} and is stored in {places}."
        held = f"The backup from {saved} contains the data and is on hold in {_listed(self.places)}."
        if (last := self.backup.last_state) is None:
            return held
        when = "" if last.time is None else f" at {_time_text(last.time, now)} UTC"
        return f"{held} Changes up to the deletion{when} are also saved."

    def steps(self, *, with_names: bool = True) -> list[tuple[str, Command]]:
        """Return labelled commands for the two ways to resolve the event: restoring the data or accepting the loss."""
        return [self._way_back(with_names=with_names), ("If intended", self.acceptance())]

    def as_finding(self, now: datetime, *, with_names: bool = True) -> Finding:
        """Summarise the event as a single finding that covers all of its destinations."""
        label, command = self._way_back(with_names=with_names)
        return Finding(
            code=self.finding.code,
            severity=self.finding.severity,
            subject=_listed(self.places),
            evidence=self.sentence(now, with_names=with_names),
            remedy=advice("{}: `{}`; if intended: `{}`", label.lower(), command, self.acceptance()),
        )

    def acceptance(self) -> Command:
        """Return the `hold remove` command that acknowledges the data loss in all destinations. The command does not
        need to list destinations that are configured in backstay.toml.
        """
        is_configured = len(self.places) > 1 or (self.backup.is_plain and "/" not in self.places[0])
        place = fragment("") if is_configured else fragment(" {}", self.places[0])
        at = options("--at", [] if self.is_alone else [self.name])
        return suggest(OWN, "backstay hold remove{}{}{} --reason intended", place, self._cluster_option, at)

    @property
    def _cluster_option(self) -> Command:
        return options("--cluster", filter(None, [self.backup.cluster_to_name]))

    def _way_back(self, *, with_names: bool) -> tuple[str, Command]:
        kept, deletion = self.backup, self.deletion
        if kept.kind is None:
            return "To compare", suggest(OWN, "sudo backstay recover --plan")
        if kept.kind is BreakKind.CHANGES_LOST:
            time = f"{self.last_saved:%Y-%m-%dT%H:%M:%SZ}"
            return "To restore", suggest(OWN, "sudo backstay recover --at {}", time)
        if not (kept.kind.is_suspicion or self.is_over or (deletion and deletion.has_objects)):
            return "To restore", suggest(OWN, "sudo backstay doctor")
        source = state = fragment("{}", kept.source)
        if not kept.is_plain:
            source = fragment("{}{}", self.finding.subject, self._cluster_option)
            # Select the backup by its timestamp only if the next backup is more than a second later. Otherwise, the
            # timestamp could match both.
            if kept.until - kept.since > timedelta(seconds=1):
                state = fragment("{} --at {}", source, self.name)
        at = fragment("")
        if (last := kept.last_state) is not None:
            cluster = fragment("") if last.is_plain else self._cluster_option
            source = fragment("{}{}", last.source, cluster)
            state = fragment("{} --at {}", source, last.at)
            at = options("--at", [] if last.is_found_by_name else [last.at])
        if deletion is not None and not deletion.has_objects:
            return "To list keys", suggest(OWN, "backstay keys {}", state)
        names = self.namespaces if with_names else []
        if not names:
            return "To inspect", suggest(OWN, "backstay kube lost --from {}", state)
        selection = arguments(f"namespace/{name}" for name in names) if names[1:] else fragment("-n {}", names[0])
        return "To restore", suggest(OWN, "backstay kube restore {} {}{}", source, selection, at)

    def _times(self, now: datetime) -> list[str]:
        times = self.last_saved, max(self.backup.until, self.last_saved)
        is_short = times[1] - times[0] < timedelta(minutes=1)
        if all(time.date() == now.date() for time in times):
            return [time.strftime("%H:%M:%S" if is_short else "%H:%M") for time in times]
        return [moment_text(time, now, seconds=is_short) for time in times]


def _time_text(time: datetime, now: datetime) -> str:
    return f"{time:%H:%M}" if time.date() == now.date() else moment_text(time, now)


def find_events(findings: Iterable[Finding]) -> list[Event]:
    """Group one cluster's findings into data loss events, oldest first."""
    losses = {one: one.kept for one in findings if isinstance(one, LossFinding) and one.kept is not None}
    events: list[Event] = []
    for finding in sorted(losses, key=lambda one: losses[one].since):
        event = next((event for event in events if _belongs_to(event, finding, losses[finding])), None)
        if event is None:
            events.append(event := Event())
        event.kept[finding] = losses[finding]
    warnings = sum(not event.is_over for event in events)
    for event in events:
        # Restore the original order of the destinations.
        event.kept = {one: kept for one, kept in losses.items() if one in event.kept}
        event.is_alone = warnings == 1 and not event.is_over
    return events


def one_per_event(findings: Sequence[Finding]) -> list[Finding | Event]:
    """Return `findings` in their original order, but replace all findings about the same data loss with a single `Event`."""
    events = {finding: event for event in find_events(findings) for finding in event.kept}
    return [events.get(one, one) for one in findings if one not in events or events[one].finding == one]


def joined(findings: Sequence[Finding], now: datetime) -> list[Finding]:
    """Return `findings` with the findings for each data loss event merged into one."""
    return [one.as_finding(now) if isinstance(one, Event) else one for one in one_per_event(findings)]


def _belongs_to(event: Event, finding: Finding, kept: KeptBackup) -> bool:
    """Check whether a finding describes the same data loss as `event`.

    Each has a time interval in which the loss occurred. The intervals need not be equal, because a destination that was
    unavailable reports a longer one, so their overlap is measured instead. Two consecutive losses overlap only briefly,
    for the time it takes to store one backup.
    """
    other = event.backup
    if (finding.code, kept.is_deletion) != (event.finding.code, other.is_deletion):
        return False
    if own := [same for one, same in event.kept.items() if one.subject == finding.subject]:
        return own[0].until == kept.until
    overlap = min(kept.until, other.until) - max(kept.since, other.since)
    return kept.since == other.since or 2 * overlap > min(kept.until - kept.since, other.until - other.since)


def describe_deletion(deletion: MassDeletion, *, with_names: bool = True) -> str:
    """Describe a mass deletion, for example `namespace production (9 objects) was deleted`."""
    main = _main_namespaces(deletion)
    inside, others = main.total(), deletion.deleted - main.total()
    if main and main.keys() <= _deleted_namespaces(deletion):
        names = (
            f"{plural(len(main), 'namespace')} {_listed(list(main))}" if with_names else counted(len(main), "namespace")
        )
        subject, number = f"{names} ({counted(inside, 'object')})", len(main) + others
    elif main and with_names:
        subject, number = f"{counted(inside, 'object')} in namespace {_listed(list(main))}", deletion.deleted
    else:
        return f"{counted(deletion.deleted, _noun(deletion))} {plural(deletion.deleted, 'was', 'were')} deleted"
    rest = f" and {counted(others, 'other object')}" if others else ""
    return f"{subject}{rest} {plural(number, 'was', 'were')} deleted"


def _describe_rest(deletion: MassDeletion, *, with_names: bool) -> str:
    back = f"{deletion.deleted - deletion.missing} of {counted(deletion.deleted, f'deleted {_noun(deletion)}')} exist again"
    rest: Counter[str] = Counter()
    for group in (group for group in deletion.groups if group.missing and group.resource):
        rest[f"{group.resource} in {group.namespace}" if with_names and group.namespace else group.resource] += (
            group.missing
        )
    if not rest:
        return back
    return f"{back}; still missing: {_listed([f'{count} of the {name}' for name, count in rest.most_common()])}"


def _main_namespaces(deletion: MassDeletion) -> Counter[str]:
    """Return the namespaces that account for most of a mass deletion, with the number of deleted keys in each.

    If more than half of the deleted keys were in namespaces that were themselves deleted, return those namespaces.
    Otherwise, return the one namespace that contained more than half of the keys. If there is none, or if
    `deletion.has_objects` is false, the result is empty.
    """
    counts: Counter[str] = Counter()
    for group in (group for group in deletion.groups if group.namespace and deletion.has_objects):
        counts[group.namespace] += group.deleted
    deleted = _deleted_namespaces(deletion)
    for candidates in ([pair for pair in counts.most_common() if pair[0] in deleted], counts.most_common(1)):
        if 2 * (main := Counter(dict(candidates))).total() > deletion.deleted:
            return main
    return Counter()


def _deleted_namespaces(deletion: MassDeletion) -> set[str]:
    return {group.namespace for group in deletion.groups if group.resource == NAMESPACES and group.deleted}


def _noun(deletion: MassDeletion) -> str:
    return "object" if deletion.has_objects else "key"


def _listed(names: Sequence[str]) -> str:
    *first, last = (
        names if len(names) <= _MOST_NAMED + 1 else (*names[:_MOST_NAMED], f"{len(names) - _MOST_NAMED} more")
    )
    return f"{', '.join(first)} and {last}" if first else last
