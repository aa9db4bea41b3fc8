"""Select a repository when the user does not specify one, by querying all of the cluster's repositories for the newest
restore point.

Any repository may have been paused, unreachable or added recently, so the order in backstay.toml is normally used only
to break ties.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.config.model import Form, RepositoryEntry
from backstay.errors.suggest import advice
from backstay.resolve.default_repository import names_id
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.repository_names import Named, configured_cluster
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.repository.archive.timeline import State, Timeline
lazy from backstay.repository.lineage.catalogue import readable_facts
lazy from backstay.repository.lineage.manifest import Manifest
lazy from backstay.repository.points.candidates import read_candidates
lazy from backstay.repository.points.selection import LATEST, choose, choose_point, newest_of
lazy from backstay.repository.repository import Repository
lazy from backstay.resolve.newer_plain_backups import NewerFile, newer_file
lazy from backstay.runtime.workers import ThreadedWorkers
lazy from backstay.sources.repository.saved_state import Omission
lazy from backstay.telemetry.details import log_detail
lazy from backstay.text.times import moment_text

_WAIT_SECONDS = 60.0
"""The timeout for querying a repository, so that a hung network share does not block the others."""
_PLAIN_WAIT_SECONDS = 15.0
_ONE_RUN = timedelta(seconds=30)
"""The tolerance for comparing timestamps across repositories. One scheduled run writes an archive batch to each
repository, and their timestamps can differ by this much.
"""
_MOST_COMPARED = 32

Snapshot = tuple[int, str]
"""A backup's revision and digest. Unlike the backup ID, they are the same in every repository."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedCopy:
    """The result of querying one repository for a restore point. `cluster` is the `--cluster` value with which to read it."""

    name: str
    cluster: str = ""
    revision: int | None = None
    """The revision of the best readable restore point, or None if there is none."""
    time: datetime | None = None
    locked_until: datetime | None = None
    """The time of a newer restore point that cannot be decrypted with the available keys."""
    oldest: datetime | None = None
    backup: Snapshot | None = None
    """The backup on which the restore point is based."""
    history: frozenset[Snapshot] = frozenset()
    """The recent backups that share the restore point's revision history."""
    abandoned: frozenset[Snapshot] = frozenset()
    """The recent backups that belong to an abandoned revision history, because etcd was restored or lost data after
    they were taken.
    """
    problem: errors.BackstayError | None = None
    """The error that prevented the repository from being read."""

    def is_newer_than(self, other: SavedCopy) -> bool:
        """Check whether this repository's restore point is newer than the one in `other`.

        Within one etcd revision history, revisions are compared because host clocks differ. Across different histories,
        only timestamps can be compared.
        """
        if self.revision is None or self.time is None or self.revision == other.revision:
            return False
        if other.revision is None or other.time is None:
            return True
        has_left = self.backup in other.abandoned or other.backup in self.abandoned
        if self.history & other.history and not has_left:
            return self.revision > other.revision
        return self.time > other.time

    def is_locked_beyond(self, other: SavedCopy) -> bool:
        """Check whether this repository has newer data than the repository `other`, but that data cannot be decrypted
        because the private key is missing.
        """
        if self.locked_until is None:
            return False
        known = other.time or other.locked_until
        return known is None or self.locked_until > known + _ONE_RUN


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyChoice:
    """The queried repositories, best first. `default` is the name of the cluster's default repository."""

    copies: tuple[SavedCopy, ...]
    default: str
    has_newer_file: bool = False
    """Whether a plain-file destination has a newer backup than the best repository."""

    @property
    def best(self) -> SavedCopy:
        return self.copies[0]

    @property
    def others(self) -> list[SavedCopy]:
        """The repositories that may contain data that is missing from the selected one.

        Repositories with a higher revision than the selected one are excluded. If such a repository was not selected,
        its latest data is usually from an abandoned revision history.
        """
        highest = self.best.revision or 0
        having = (copy for copy in self.copies[1:] if copy.oldest is not None)
        return [copy for copy in having if (copy.revision or 0) <= highest]

    @property
    def locked_ahead(self) -> list[SavedCopy]:
        """The other repositories in which a newer restore point exists but cannot be decrypted with the available keys."""
        return [copy for copy in self.copies[1:] if copy.is_locked_beyond(self.best)]

    @property
    def is_doubtful(self) -> bool:
        """Whether there may be a newer restore point than the selected one. This is true in these cases:

        * Another repository has newer data that cannot be decrypted.
        * A newer backup exists in a plain-file destination.
        * The default repository could not be read, and another repository was selected.
        """
        stands_in = any(copy.problem and copy.name == self.default for copy in self.copies[1:])
        return bool(self.locked_ahead) or self.has_newer_file or stands_in

    @property
    def omissions(self) -> tuple[Omission, ...]:
        """The reasons to suspect that another destination has a newer restore point than the selected repository."""
        failed = ((copy.name, copy.problem) for copy in self.copies[1:] if copy.problem is not None)
        found = [Omission(_unreadable(name, problem), is_known=False) for name, problem in failed]
        found += [
            Omission(f"{copy.name} has a newer restore point that cannot be read without a private key")
            for copy in self.locked_ahead
        ]
        if self.has_newer_file:
            found.append(Omission("a directory of plain files contains a newer backup"))
        return tuple(found)

    def warnings(self, now: datetime) -> Iterator[str]:
        """Yield a warning for each repository that may have a newer restore point."""
        for copy in self.copies[1:]:
            if copy.problem is not None:
                yield _unreadable(copy.name, copy.problem)
        for copy in self.locked_ahead:
            assert copy.locked_until is not None
            until = moment_text(copy.locked_until, now)
            yield advice(
                "{} has a newer restore point, from {} UTC; to read it, specify the repository's private key with --identity",
                copy.name,
                until,
            )


def rank(copies: Sequence[SavedCopy], *, accepts_older: bool = False) -> CopyChoice:
    """Rank a cluster's repositories so that the best one to restore from comes first. `copies` must be in the same
    order as in backstay.toml.

    Set `accepts_older` to allow an older restore point if the latest backup cannot be decrypted (see `choose_state`).
    """
    ranked: list[SavedCopy] = []
    for copy in copies:
        older = (place for place, other in enumerate(ranked) if copy.is_newer_than(other))
        ranked.insert(next(older, len(ranked)), copy)
    first = copies[0]
    # If no repository is readable, select one anyway so that the command reports its error. Prefer a repository that is
    # only missing a private key.
    if ranked[0].revision is None:
        best = next((copy for copy in copies if copy.locked_until is not None), first)
    elif not accepts_older and first.revision is None and first.is_locked_beyond(ranked[0]):
        # The first repository has newer data, but the private key for it is missing. Select it anyway so that the
        # command does not fall back to older data from another repository.
        best = first
    else:
        best = ranked[0]
    return CopyChoice(copies=(best, *(copy for copy in ranked if copy is not best)), default=first.name)


def choose_copy(
    default: Named,
    access: Access,
    cluster: str,
    at: str,
    reporter: Reporter,
    cache: Path | None = None,
    *,
    accepts_older: bool = False,
) -> CopyChoice:
    """Select the repository with the best restore point for `at`, which is an `--at` value or empty for the newest
    archived data.

    Warns about other repositories that may have a better restore point. Errors from the selected repository are left
    for the command to report.
    """
    alone = rank([SavedCopy(name=default.entry.name, cluster=cluster)])
    configured = configured_cluster(default, cluster)
    if configured is None or names_id(at) or default.entry not in configured.repositories:
        return alone
    ask = partial(_ask, access=access, at=at, cache=cache, accepts_older=accepts_older)
    jobs = {default.entry.name: partial(ask, default, cluster)}
    for entry in configured.repositories:
        if entry.form is Form.REPOSITORY and entry != default.entry:
            jobs[entry.name] = partial(ask, replace(default, entry=entry), configured.name)
    plain = [entry for entry in configured.repositories if entry.form is Form.PLAIN and not at]
    if len(jobs) == 1 and not plain:
        return alone
    # Load the identities now so that a key from a pipe or prompt is read once, outside the worker threads.
    access.identities()
    answers = ThreadedWorkers().work(jobs, _WAIT_SECONDS)
    if isinstance(answers[default.entry.name], errors.Usage):
        return alone
    choice = rank(list(_copies(answers, cluster)), accepts_older=accepts_older)
    for warning in choice.warnings(SystemClock().now()):
        reporter.warn(warning)
    log_detail(f"checked {', '.join(jobs)}; the best restore point is in {choice.best.name}")
    if plain and _warn_of_newer_files(plain, access.of(default.configuration), configured.name, choice.best, reporter):
        return replace(choice, has_newer_file=True)
    return choice


def _warn_of_newer_files(
    plain: Sequence[RepositoryEntry], access: Access, cluster: str, best: SavedCopy, reporter: Reporter
) -> bool:
    """Warn about plain-file destinations that have a backup newer than `best`, and return whether there are any."""
    if best.revision is None or best.time is None:
        return False
    jobs = {one.name: partial(newer_file, one.location, access, cluster, best.revision, best.time) for one in plain}
    answers = ThreadedWorkers().work(jobs, _PLAIN_WAIT_SECONDS)
    for name, answer in answers.items():
        if isinstance(answer, errors.BackstayError):
            reporter.warn(_unreadable(name, answer))
        elif answer is not None:
            saved = moment_text(answer.saved, SystemClock().now())
            reporter.warn(
                advice("{} has a newer backup, from {} UTC; to read it, specify {}", name, saved, answer.address)
            )
    return any(isinstance(answer, NewerFile) for answer in answers.values())


def _unreadable(name: str, problem: errors.BackstayError) -> str:
    return f"{name} may have a newer restore point but cannot be read: {problem.what}"


def _copies(answers: Mapping[str, SavedCopy | errors.BackstayError], cluster: str) -> Iterator[SavedCopy]:
    for name, answer in answers.items():
        yield answer if isinstance(answer, SavedCopy) else SavedCopy(name=name, cluster=cluster, problem=answer)


def _ask(named: Named, cluster: str, *, access: Access, at: str, cache: Path | None, accepts_older: bool) -> SavedCopy:
    access = replace(access.of(named.configuration), named=named)
    copy = SavedCopy(name=named.entry.name, cluster=cluster)
    with opened_repository(
        named.entry.location, access, SilentReporter(), read_only=True, cache=cache, accepts_remains=True
    ) as repository:
        catalogue = read_candidates(repository, at, cluster).require_intact()
        try:
            points = catalogue.of_cluster(cluster)
            latest = choose_point(repository, points, LATEST)
        except errors.PointNotFound:
            return copy
        timeline = Timeline(repository, points)
        copy = replace(copy, oldest=points[0].time)
        try:
            if at:
                state = choose(repository, points, at, timeline=timeline)
            else:
                state = newest_of(timeline, accepts_older=accepts_older).state
        except errors.PointNotFound, errors.Usage:
            return copy
        except errors.KeyUnavailable:
            state = None
        if state is not None:
            copy = _with_state(copy, timeline, state)
        if at in ("", LATEST):
            return replace(copy, locked_until=_locked_until(timeline, latest, state, with_archive=not at))
        return copy if state is None else replace(copy, locked_until=None if copy.time else _time_of(state))


def _with_state(copy: SavedCopy, timeline: Timeline, state: State) -> SavedCopy:
    repository = timeline.repository
    if (backup := _snapshot(repository, state.point)) is None:
        return copy
    points = [point for point in timeline.points if point.time <= state.point.time][-_MOST_COMPARED:]
    histories = Timeline(repository, points).histories
    history: set[Snapshot] = set()
    abandoned: set[Snapshot] = set()
    for point in points:
        if (snapshot := _snapshot(repository, point)) is not None:
            (history if histories[point.id] == histories.get(state.point.id) else abandoned).add(snapshot)
    return replace(
        copy,
        revision=state.revision or backup[0],
        time=_time_of(state),
        backup=backup,
        history=frozenset(history),
        abandoned=frozenset(abandoned),
    )


def _locked_until(timeline: Timeline, latest: Manifest, state: State | None, *, with_archive: bool) -> datetime | None:
    is_locked = state is None or timeline.is_locked(latest)
    if not with_archive:
        return latest.time if is_locked else None
    if is_locked or (state is not None and timeline.locked_beyond(state) is not None):
        return max(latest.time, timeline.archive_end().time or latest.time)
    return None


def _snapshot(repository: Repository, point: Manifest) -> Snapshot | None:
    facts = readable_facts(repository, point)
    return None if facts is None else (facts.revision, facts.state_digest)


def _time_of(state: State) -> datetime:
    return state.time or state.since or state.point.time
