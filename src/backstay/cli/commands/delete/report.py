"""Format the plan, result and errors of `backstay delete`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.backups.all_copies.backups import Backup
from backstay.backups.all_copies.deletion import DeletionPlan, Holder, Obstacle, Protection, Remainder
from backstay.backups.create.settings import USUAL_CLUSTER
from backstay.blobs import parse_location
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.tables import bullets
from backstay.cli.output.times import day, moment, time_plain
from backstay.errors.suggest import OWN, Command, advice, arguments, in_a_row, on_host, options, suggest
from backstay.jobs.backup.all_copies import AllCopies
from backstay.text.escapes import escaped
from backstay.text.plural import counted, enumerated, plural

_MOST_IDS = 5


@dataclass(frozen=True, slots=True)
class DeletionReport:
    """Formats the plans for deleting backups, with one plan per destination. `repository` is the repository that the
    user specified, if any.

    Some methods take a `marked` argument. For each destination in which backups were marked for deletion, it contains
    the time at which the grace period ends.
    """

    copies: AllCopies
    backups: Sequence[Backup]
    plans: Mapping[str, DeletionPlan]
    repository: str

    @property
    def repetition(self) -> Command:
        """The command that repeats this deletion later or on another host."""
        return suggest(OWN, "backstay delete {}", self._arguments)

    def as_data(self, marked: Mapping[str, datetime]) -> dict[str, Plain]:
        """Return the report for JSON and YAML output, using stable field names."""
        return {
            "backups": [{"id": one.first.id, "time": time_plain(one.first.time)} for one in self.backups],
            "copies": [
                {
                    "name": name,
                    "ids": [copy.id for copy in plan.copies],
                    "undo_until": time_plain(marked[name]) if name in marked else None,
                    "remains": [_remainder_plain(remainder) for remainder in plan.remainders],
                    "other_hosts": [*plan.other_hosts],
                }
                for name, plan in self.plans.items()
            ],
            "failed": [*self.copies.failures],
            "changed": bool(marked),
        }

    def plan_text(self) -> str:
        """Describe what would be deleted and where the same data would remain."""
        lines = [f"This will delete {self._subject} from {enumerated(self.plans)}. You can undo this within one day."]
        lines += [f"{name} cannot be modified at the moment." for name in self.copies.failures]
        return "\n\n".join([wrapped_lines("\n".join(lines)), self._remainders_text()]) + "\n"

    def result_text(self, marked: Mapping[str, datetime], *, with_remainders: bool) -> str:
        """Describe what was deleted, how to undo the deletion, and any remaining steps."""
        lines = [
            f"Deleted {self._subject} from {enumerated(marked)}.",
            *self._sweep_lines(marked),
            f"To undo the deletion before then:  {suggest(OWN, 'backstay retention undelete {}', self._arguments)}",
        ]
        parts = (
            wrapped_lines("\n".join(lines)),
            self._remainders_text() if with_remainders else "",
            wrapped_lines("\n".join(self._shared_files_lines())),
            wrapped_lines("\n".join(self._other_hosts_lines())),
        )
        return "\n\n".join(filter(None, parts))

    @property
    def _arguments(self) -> Command:
        return self._with_repository([backup.first.id for backup in self.backups])

    def _with_repository(self, ids: Sequence[str]) -> Command:
        return arguments([self.repository, *ids] if self.repository else ids)

    @property
    def _subject(self) -> str:
        times = enumerated(moment(backup.first.time) for backup in self.backups)
        return f"the {plural(len(self.backups), 'backup')} from {times}"

    def _sweep_lines(self, marked: Mapping[str, datetime]) -> Iterator[str]:
        after = moment(min(marked.values()))
        by_hand = [name for name in marked if not self.plans[name].is_swept_by_runs]
        if len(by_hand) < len(marked):
            yield f"This host will remove the files during a scheduled backup after {after}."
        for name in by_hand:
            sweep = suggest(OWN, "backstay retention sweep {}", name)
            yield f"To remove the files in {name}, run `{sweep}` on this host after {after}."

    def _remainders_text(self) -> str:
        """Describe where the data of the deleted backups may still be stored. If the same statement applies to several
        destinations, it is printed only once.
        """
        places: dict[str, list[str]] = {}
        for holder in Holder:
            for name, plan in self.plans.items():
                for remainder in (one for one in plan.remainders if one.holder is holder):
                    places.setdefault(_remainder_text(remainder), []).append(name)
        sentences = [
            text if len(names) == len(self.plans) else f"In {enumerated(names)}: {text}"
            for text, names in places.items()
        ]
        buckets = [name for name in self.plans if _is_bucket(self.copies.location_of(name))]
        sentences += [
            f"If {name} has versioning enabled, old object versions are deleted only by the bucket's own rules."
            for name in buckets
        ]
        if self.repository:
            sentences.append("Copies in other repositories are not affected.")
        return f"The same data may remain elsewhere, so rotate any leaked secrets:\n{bullets(sentences)}"

    def _shared_files_lines(self) -> Iterator[str]:
        remainders = (one for plan in self.plans.values() for one in plan.remainders)
        shared = [one for one in remainders if one.holder is Holder.SHARED_FILES]
        sharing = {name for one in shared for name in one.backups}
        ids = [backup.first.id for backup in self.copies.backups if any(map(backup.has_id, sharing))]
        if 0 < len(ids) <= _MOST_IDS and not any(one.is_held for one in shared):
            yield (
                "To remove the shared files as well, take a new full backup, then delete the backups that depend on "
                "those files:"
            )
            yield f"  {_backup_command(self.copies, self.repository, self.backups[0].first.cluster)}"
            yield f"  {suggest(OWN, 'backstay delete {}', self._with_repository(ids))}"

    def _other_hosts_lines(self) -> Iterator[str]:
        hosts = dict.fromkeys(host for plan in self.plans.values() for host in plan.other_hosts)
        if hosts:
            yield (
                "Other hosts will report this deletion as a possible attack until the files are removed. To confirm "
                "that the deletion is intentional, run this on those hosts:"
            )
        for host in hosts:
            yield f"  {on_host(host, suggest(OWN, 'sudo backstay delete {} --yes', self._arguments))}"


def _is_bucket(location: str) -> bool:
    return parse_location(location).scheme not in ("file", "sftp")


def _remainder_plain(remainder: Remainder) -> dict[str, Plain]:
    until = None if remainder.until is None else time_plain(remainder.until)
    return {"in": remainder.holder.value, "backups": [*remainder.backups], "until": until}


def _remainder_text(remainder: Remainder) -> str:
    count = len(remainder.backups)
    until = "with no known expiry date" if remainder.until is None else f"until about {day(remainder.until)}"
    if remainder.is_held:
        until = "at least until a hold is removed or expires"
    match remainder.holder:
        case Holder.SHARED_FILES:
            return (
                f"ALL of this backup's data remains stored {until}, because "
                f"{counted(count, 'later backup needs', 'later backups need')} the same files."
            )
        case Holder.LATER_BACKUPS:
            subject = counted(count, "later backup contains", "later backups contain")
            return (
                f"{subject} any of this backup's data that was still in etcd or its revision history when the later "
                f"backup was taken. That data will be kept {until}."
            )
        case Holder.EARLIER_BACKUPS:
            return (
                f"{counted(count, 'earlier backup contains', 'earlier backups contain')} any of this backup's data "
                f"that already existed when the earlier backup was taken. That data will be kept {until}."
            )
        case Holder.ARCHIVE:
            return (
                "The change archive also contains every value that was written to etcd, and the archive will be kept "
                f"{until}. However, you may no longer be able to restore to a time just before or after this backup."
            )


def _backup_command(copies: AllCopies, repository: str, cluster: str) -> Command:
    """Return the command that takes a new backup of `cluster` to the same destinations."""
    configuration = copies.access_to(copies.names[0]).configuration
    implied = [USUAL_CLUSTER] if configuration is None else list(configuration.clusters)
    choice = options("--cluster", [] if implied == [cluster] else [cluster])
    if repository and not copies.is_plain(repository):
        return suggest(OWN, "backstay backup {}{}", repository, choice)
    return suggest(OWN, "backstay backup{}", choice)


def refusal(copies: AllCopies, plans: Mapping[str, DeletionPlan], repository: str) -> errors.BackstayError:
    """Build the error for the first obstacle that blocks the deletion, including how to resolve it."""
    obstacles = [obstacle for plan in plans.values() for obstacle in plan.obstacles]
    first = obstacles[0]
    places = dict.fromkeys(one.copy.place for one in obstacles if one.protection is first.protection)
    subject = f"the backup from {moment(first.copy.time)}"
    step: str
    match first.protection:
        case Protection.HOLD:
            assert first.hold is not None
            why = f"{subject} is protected by a hold: {escaped(first.hold.reason)}"
            hold = arguments(filter(None, (repository, first.hold.id)))
            step = advice("if it is no longer needed, run `backstay hold remove {} --reason TEXT` first", hold)
        case Protection.LOSS:
            why = f"{subject} is protected because it is the last backup before a data loss"
            step = _step_after_loss(first, repository)
        case Protection.LOCK:
            assert first.until is not None
            why = f"{subject} is locked in the storage backend until {moment(first.until)}"
            step = _step_after_lock(plans)
        case Protection.LAST_GOOD:
            why = f"{subject} is the last good backup, because every later backup is corrupt, outdated or less complete"
            step = advice("take a new backup first: `{}`", _backup_command(copies, repository, first.copy.cluster))
    return errors.BackupProtected(f"no backups were deleted: {why}", where=", ".join(places), next_step=step)


def _step_after_loss(obstacle: Obstacle, repository: str) -> str:
    copy = obstacle.copy
    if obstacle.hold is None:
        release = suggest(OWN, "backstay hold remove {} --reason TEXT", copy.place)
    else:
        hold = arguments(filter(None, (repository, obstacle.hold.id)))
        release = suggest(OWN, "backstay hold remove {} --reason TEXT", hold)
    return advice(
        "run `backstay status` to review the data loss; if the data is no longer needed, run `{}` first", release
    )


def _step_after_lock(plans: Mapping[str, DeletionPlan]) -> str:
    free = [
        suggest(OWN, "backstay delete {} {}", name, arguments(copy.id for copy in plan.copies))
        for name, plan in plans.items()
        if not plan.obstacles
    ]
    if not free:
        return "run the command again after that time"
    return advice(
        "run the command again after that time; to delete the backup from the other repositories now, run `{}`",
        in_a_row(free),
    )
