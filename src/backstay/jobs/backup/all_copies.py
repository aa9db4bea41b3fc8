"""Opens the backup destinations that a command operates on: either the one specified by the user or all destinations in
backstay.toml.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from functools import cached_property, partial
from typing import cast

from backstay import errors
from backstay.backups.all_copies.backups import (
    Backup,
    BackupCopy,
    State,
    copies_in,
    in_state,
    match_copies,
    named_backups,
)
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.blobs.wrappers.read_only import ReadOnlyStore
from backstay.config.model import Cluster, Form
from backstay.config.parser import load
from backstay.errors.suggest import advice
from backstay.policy.retention.policy import Policy
from backstay.repository.notes.tags import is_tag
from backstay.repository.repository import Documents, Repository
from backstay.repository.retention.holds import Hold
from backstay.resolve.default_repository import configured_repositories, repository_of
from backstay.resolve.repositories import Access, full_location, opened_repository, state_of
from backstay.resolve.repository_names import Named
from backstay.resolve.retention_policy import with_entry_of
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.backups.all_copies.place import Place, Rules
lazy from backstay.backups.all_copies.plain_place import PlainPlace
lazy from backstay.blobs.wrappers.retry import RetryPolicy
lazy from backstay.errors.findings import Finding
lazy from backstay.jobs.backup.destinations import opened_plain_destination, plain_retention, promised_to
lazy from backstay.policy.plain_retention import Retention
lazy from backstay.repository.points.selection import choose_point
lazy from backstay.resolve.change_lock import opened_for_change

_WAIT_SECONDS = 120.0
"""The timeout for each additional destination to list its backups, so that a hung network share does not block the
results from the others.
"""
_FEW_RETRIES = RetryPolicy(attempts=2, total_seconds=10)


class AllCopies:
    """The destination at `location`, or the configured destinations if `location` is empty. `cluster` filters the
    destinations and their backups.

    A destination that fails is skipped in later operations, and its error is recorded in `failures`. If all
    destinations fail, the first error is raised.
    """

    def __init__(
        self, location: str, access: Access, reporter: Reporter, *, cluster: str = "", may_write: bool
    ) -> None:
        self._location = location
        self._reporter = reporter
        self._cluster = cluster
        self._may_write = may_write
        self._accesses = _named_access(location, access) if location else _configured_accesses(access, cluster)
        self._documents: dict[str, Documents] = {}
        self.failures: dict[str, errors.BackstayError] = {}

    @property
    def names(self) -> list[str]:
        """The destination names. The first is the default for commands that read only one destination."""
        return list(self._accesses)

    def access_to(self, name: str) -> Access:
        """Return the settings for accessing a destination. They include the destination's entry in backstay.toml,
        unless the user specified a location directly.
        """
        return self._accesses[name]

    def location_of(self, name: str) -> str:
        """Return the directory or URL of a destination."""
        named = self._accesses[name].named
        return self._location if named is None else named.entry.location

    def full_location_of(self, name: str) -> str:
        """Return the location of a destination in a fully qualified form that can be used on any machine."""
        return full_location(self.location_of(name), self._accesses[name])

    @property
    def repository_names(self) -> list[str]:
        """The names of the destinations that are repositories. Unlike plain-file destinations, repositories have keys."""
        return [name for name in self.names if not self.is_plain(name)]

    def is_plain(self, name: str) -> bool:
        """Check whether a destination stores backups as plain files."""
        named = self._accesses[name].named
        return named is not None and named.entry.form is Form.PLAIN

    def configured_cluster(self, name: str, cluster: str) -> Cluster | None:
        """Return the backstay.toml entry for `cluster` if that cluster uses the destination `name`, or None."""
        return next((one for one in self._clusters_using(name) if one.name == cluster), None)

    def _clusters_using(self, name: str) -> Sequence[Cluster]:
        named = self._entry(name)
        return () if named is None else named.configuration.clusters_of(named.entry.name)

    @cached_property
    def backups(self) -> list[Backup]:
        """All backups regardless of status, oldest first. A repository with a corrupt catalogue is recorded in `failures`."""

        def intact_copies(place: Place) -> list[BackupCopy]:
            if isinstance(place, RepositoryPlace):
                place.catalogue.require_intact()
            return place.copies()

        return self.match(self.read(intact_copies).values())

    def match(self, places: Iterable[Sequence[BackupCopy]]) -> list[Backup]:
        """Merge the per-destination backup listings into one list of backups, filtered by the selected cluster."""
        return match_copies([[copy for copy in copies if self._cluster in ("", copy.cluster)] for copies in places])

    def choose(self, wanted: str) -> Backup:
        """Resolve the `--at` value `wanted` to a retained backup. Raises `PointNotFound`, `Usage` or `KeyUnavailable`."""
        found = in_state((backup for backup in self.backups if backup.has_id(wanted)), State.KEPT)
        if found:
            return found[0]
        kept = in_state(self.backups, State.KEPT)
        answers = self.run(partial(self._ask, wanted)).values()
        ids = [answer for answer in answers if isinstance(answer, str)]
        found = [backup for backup in kept if any(map(backup.has_id, ids))]
        found = found or named_backups(kept, wanted, SystemClock().now())
        refusals = [answer for answer in answers if isinstance(answer, errors.BackstayError)]
        if len({backup.first.cluster for backup in found}) == 1:
            return found[-1]
        if refusals:
            raise refusals[0]
        if found:
            raise errors.Usage(f"`{wanted}` matches backups of several clusters", next_step="add --cluster NAME")
        raise self.not_found(wanted)

    def _ask(self, wanted: str, place: Place) -> str | errors.BackstayError | None:
        if not isinstance(place, RepositoryPlace):
            return None
        try:
            return choose_point(place.repository, place.catalogue.of_cluster(self._cluster), wanted).id
        except (errors.PointNotFound, errors.Usage, errors.KeyUnavailable) as refusal:
            return refusal

    def add_tag(self, backup: Backup, tag: str) -> list[str]:
        """Tag `backup` in every destination that contains it. Return the names of the destinations that now have the tag."""
        return list(self.run_on([backup], lambda place, copies: place.add_tag(copies[0], tag)))

    def add_hold(self, backup: Backup, reason: str, until: datetime | None) -> tuple[dict[str, Hold], list[Finding]]:
        """Place a retention hold on `backup` in every destination that contains it. Return the holds by destination and
        any findings about object locks.
        """
        hold = Hold(os.urandom(8).hex(), SystemClock().now(), reason, until, ())

        def add(place: Place, copies: list[BackupCopy]) -> tuple[Hold, Sequence[Finding]]:
            """Add the hold to one destination, unless an identical hold already exists there.

            The user may rerun the command because one destination was unreachable, and this must not create duplicates
            in the others. If the user specified a destination, the hold is added without looking for an existing one.
            """
            existing = () if self._location else place.holds()
            wanted = (copies[0].id,), reason, until, None
            same = (one for one in existing if (one.points, one.reason, one.until, one.release) == wanted)
            stored = next(same, None) or place.add_hold(copies[0], hold)
            # Apply the object locks even if the hold already existed, because an earlier attempt to apply them may
            # have failed.
            return stored, place.protect_holds()

        results = self.run_on([backup], add)
        holds = {name: stored for name, (stored, _) in results.items()}
        return holds, [finding for _, findings in results.values() for finding in findings]

    def not_found(self, wanted: str) -> errors.BackstayError:
        """Return the error for an ID, tag or time that does not match any backup. As with `--at`, an unknown tag is a
        usage error.
        """
        kind = errors.Usage if is_tag(wanted) else errors.PointNotFound
        return kind(
            f"no backup matches the ID, tag or time `{wanted}`",
            where=", ".join(self.names),
            why="; ".join(f"{name} could not be read: {problem.what}" for name, problem in self.failures.items()),
            next_step=advice(
                "choose an ID from `backstay list REPO`" if self._location else "choose an ID from `backstay list`"
            ),
        )

    def read[Result](self, work: Callable[[Place], Result], *, accepts_remains: bool = False) -> dict[str, Result]:
        """Run the short operation `work` on each reachable destination and return the results by name."""
        first, *others = self._answering()
        jobs = {name: partial(self.work_in, name, work) for name in others}
        results = self._attempt(first, partial(self.work_in, first, work, accepts_remains=accepts_remains))
        for name, result in ThreadedWorkers().work(jobs, _WAIT_SECONDS).items():
            if isinstance(result, errors.BackstayError):
                self.failures[name] = result
            else:
                results[name] = result
        return self._unless_all_failed(results, [first])

    def run[Result](self, work: Callable[[Place], Result], names: Iterable[str] | None = None) -> dict[str, Result]:
        """Run `work` on each destination that has not failed so far, optionally limited to `names`, and return the
        results by name.
        """
        wanted = set(self.names if names is None else names)
        chosen = [name for name in self._answering() if name in wanted]
        results: dict[str, Result] = {}
        for name in chosen:
            results |= self._attempt(name, partial(self.work_in, name, work))
        return self._unless_all_failed(results, chosen)

    def run_in_repositories[Result](self, work: Callable[[RepositoryPlace], Result]) -> dict[str, Result]:
        """Run `work` on each repository that has not failed so far. Raises `Usage` if all destinations store plain files."""
        if not self.repository_names:
            raise errors.Usage(
                f"this command requires a repository, but `{self.names[0]}` stores backups as plain files",
                next_step="to change who can decrypt future backups in this destination, edit `recipients` in backstay.toml",
            )
        return self.run(lambda place: work(cast(RepositoryPlace, place)), self.repository_names)

    def run_on[Result](
        self, backups: Sequence[Backup], work: Callable[[Place, list[BackupCopy]], Result]
    ) -> dict[str, Result]:
        """Run `work` on each destination that contains any of `backups`, passing it the matching backups stored there."""
        names = {name for backup in backups for name in backup.places}
        return self.run(lambda place: work(place, copies_in(place.name, backups)), names)

    def _answering(self) -> list[str]:
        return [name for name in self.names if name not in self.failures]

    def _attempt[Result](self, name: str, job: Callable[[], Result]) -> dict[str, Result]:
        try:
            return {name: job()}
        except errors.BackstayError as problem:
            self.failures[name] = problem
            return {}

    def _unless_all_failed[Result](self, results: dict[str, Result], tried: Sequence[str]) -> dict[str, Result]:
        if tried and not results:
            raise self.failures[tried[0]]
        return results

    def work_in[Result](self, name: str, work: Callable[[Place], Result], *, accepts_remains: bool = False) -> Result:
        """Open one backup destination, call `work` on it and return the result. Errors are propagated.

        Set `accepts_remains` to allow opening a repository whose older files have been deleted. This requires the
        recovery kit (see `opened_repository`).
        """
        with self._open_plain(name) if self.is_plain(name) else self._open_repository(name, accepts_remains) as place:
            return work(place)

    @contextmanager
    def _open_repository(self, name: str, accepts_remains: bool) -> Iterator[Place]:
        with self._opened(name, accepts_remains) as repository:
            access = self._accesses[name]
            entry = self._entry(name)
            repository.warn = self._reporter.warn
            repository.documents = self._documents.setdefault(name, {})
            yield RepositoryPlace(
                name=name,
                repository=repository,
                state=state_of(access, repository),
                rules=partial(self._repository_rules, name),
                locks=entry is not None and entry.entry.lock,
                scratch=access.scratch,
                now=SystemClock().now(),
            )

    @contextmanager
    def _opened(self, name: str, accepts_remains: bool) -> Iterator[Repository]:
        has_warned = name in self._documents
        reporter = SilentReporter() if has_warned else self._reporter
        arguments = (self.location_of(name), self._accesses[name], reporter, self._retries(name))
        if self._may_write and not accepts_remains:
            with opened_for_change(*arguments) as (repository, access):
                self._accesses[name] = access
                yield repository
        else:
            with opened_repository(
                *arguments, read_only=not self._may_write, accepts_remains=accepts_remains
            ) as repository:
                yield repository

    @contextmanager
    def _open_plain(self, name: str) -> Iterator[Place]:
        access = self._accesses[name]
        with opened_plain_destination(self.location_of(name), access, self._retries(name)) as destination:
            store = destination.store if self._may_write else ReadOnlyStore(destination.store)
            place = PlainPlace(
                name=name,
                destination=replace(destination, store=store),
                state_directory=access.state_directory,
                rules=partial(self._plain_rules, name),
                now=SystemClock().now(),
            )
            place.require_present(cluster.name for cluster in self._clusters_using(name))
            yield place

    def _retries(self, name: str) -> RetryPolicy | None:
        return None if name == self.names[0] else _FEW_RETRIES

    def _entry(self, name: str) -> Named | None:
        return with_entry_of(self.location_of(name), self._accesses[name]).named

    def _repository_rules(self, name: str, cluster: str) -> Rules[Policy] | None:
        named = self._entry(name)
        configured = self.configured_cluster(name, cluster)
        if named is None or configured is None:
            return None
        next_backup = partial(promised_to(configured).next_backup, named.entry.name)
        return Rules(named.entry.retention(configured.tier), next_backup, configured.max_key_loss, configured.maintain)

    def _plain_rules(self, name: str, cluster: str) -> Rules[Retention] | None:
        named = self._entry(name)
        configured = self.configured_cluster(name, cluster)
        if named is None or configured is None:
            return None
        next_backup = partial(promised_to(configured).next_backup, name)
        return Rules(
            plain_retention(configured, named.entry), next_backup, configured.max_key_loss, configured.maintain
        )


def _named_access(location: str, access: Access) -> dict[str, Access]:
    return {location if access.named is None else access.named.entry.name: access}


def _configured_accesses(access: Access, cluster: str) -> dict[str, Access]:
    """Return the configured destinations in order: the default repository, the clusters' other repositories, then their
    plain-file destinations.

    A repository that no cluster uses is normally skipped, because it may be a replica created by `backstay copy`, which
    must only be updated from its source.
    """
    file = access.configuration_file()
    configuration = load(file)
    clusters = configuration.clusters
    chosen = [clusters[cluster]] if cluster in clusters else clusters.values()
    used = [entry for one in chosen for entry in one.repositories]
    entries = sorted(used, key=lambda entry: entry.form is Form.PLAIN)
    if repositories := configured_repositories(access.config, access.environment):
        default = repository_of("", repositories, access, cluster, or_first=True).entry
        if default in used or not used:
            entries.insert(0, default)
    if not entries:
        raise errors.Usage("no repository is configured in backstay.toml", where=str(file))
    return {entry.name: replace(access.of(configuration), named=Named(entry, configuration, file)) for entry in entries}
