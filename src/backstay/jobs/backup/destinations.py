"""Sets up a cluster's backup destinations from backstay.toml. Both scheduled and manual backups of a configured cluster
get their settings from this module.
"""

import math
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.agent.objectives import Promised, promised
from backstay.backups.agent.repository_destination import RepositoryCopy, Tools
from backstay.backups.assessment.last_report import report_file
from backstay.backups.create.host_state import WriterState
from backstay.backups.retention.wrong_marks import PreviousPolicy
from backstay.blobs import parse_location
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster, Form, RepositoryEntry
from backstay.config.objectives import promise_of
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.errors.findings import Finding
from backstay.history.key_loss import KeyCount
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.record.entries import Promise, RepositoryRpo
from backstay.repository.repository import Documents, Repository
from backstay.resolve.identities import with_recipient_files
from backstay.resolve.repositories import Access, opened_destination, opened_repository, state_of
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter
lazy from backstay.backups.agent.plain_destination import PlainCopy
lazy from backstay.backups.create.settings import BackupSettings
lazy from backstay.backups.plain.compress_encrypt import Sealing
lazy from backstay.backups.plain.destination import Destination
lazy from backstay.backups.retention.last_policy import last_policy
lazy from backstay.crypto import read_recipients
lazy from backstay.formats.acceptance import Acceptance
lazy from backstay.history.acceptance import decode_acceptances, is_accepted_elsewhere
lazy from backstay.history.holds import LossFinding
lazy from backstay.jobs.backup.accepted_loss import give_up, noted_on_host
lazy from backstay.policy.plain_retention import Retention
lazy from backstay.repository.notes.releases import read_releases

type ConfiguredCopy = RepositoryCopy | PlainCopy

ATTEMPTS = 3
MAX_TIMEOUT_SECONDS = 60.0

_ACCEPTED = "a person has accepted this loss while the repository was away"


@dataclass(frozen=True, slots=True)
class Wiring:
    """The settings shared by all backup destinations during one run.

    `keys` contains fallback signing keys. If the state directory has no signing key, backups are signed with whichever
    of these the repository trusts.
    """

    access: Access
    reporter: Reporter
    tools: Tools
    keys: tuple[SigningKey, ...] = ()
    documents: dict[str, Documents] = field(default_factory=dict)
    """A cache of the manifests and other repository metadata read during this run, keyed by repository location. The
    next run starts with this cache empty.
    """
    reads_only_new: bool = False
    """Whether to read a remote repository's unchanged documents from a local cache. `status` sets this; see
    `opened_repository`.
    """
    config: str = ""

    @classmethod
    def of(cls, access: Access, reporter: Reporter, scratch: Path | None = None) -> Wiring:
        """Create a `Wiring` with the default `Tools`: the system clock, `os.urandom` and the progress display."""
        tools = Tools(clock=SystemClock(), entropy=os.urandom, spill=access.scratch(scratch), progress=reporter.watch())
        return cls(access, reporter, tools)

    def settings(self, cluster: Cluster, entry: RepositoryEntry) -> BackupSettings:
        """Return the settings for backing up `cluster` to one repository."""
        configuration = self.access.configuration
        return BackupSettings(
            cluster=cluster.name,
            root=self.access.root,
            companions=cluster.companions,
            companion_recipients=cluster.companion_recipients,
            endpoints=cluster.endpoints,
            cacert=cluster.cacert,
            keys_elsewhere=cluster.keys_elsewhere,
            given_up=cluster.given_up,
            report_file=report_file(self.access.state_directory, cluster.name, entry.name),
            lock=entry.retention(cluster.tier) if entry.lock else None,
            has_archive=cluster.tier.archive is not None,
            keeps_changes=cluster.tier.changes is not None,
            max_key_loss=cluster.max_key_loss,
            counts_elsewhere=partial(self._counts_elsewhere, cluster, promised_to(cluster), entry.name),
            settle_accepted=partial(self._settle_accepted, cluster, entry),
            configured=None if configuration is None else configuration.clusters,
            locations=()
            if configuration is None
            else tuple(one.location for one in configuration.repositories.values()),
        )

    def copies(self, cluster: Cluster, promise: Promised) -> list[ConfiguredCopy]:
        """Return the backup destinations of `cluster` in configuration order."""
        storages = {copy.name: copy.place for copy in promise_of(cluster).copies}
        return [self._copy(cluster, entry, storages[entry.name], promise) for entry in cluster.repositories]

    def _copy(
        self, cluster: Cluster, entry: RepositoryEntry, storage: CopyStorage, promise: Promised
    ) -> ConfiguredCopy:
        # Limit the time spent waiting for one storage backend, because it would otherwise delay the next scheduled run
        # for all destinations.
        seconds = min(MAX_TIMEOUT_SECONDS, promise.copy_timeout.total_seconds() / 4)
        retry_policy = RetryPolicy(attempts=ATTEMPTS, total_seconds=seconds)
        if entry.form is Form.PLAIN:

            def sealing() -> Sealing:
                recipients = read_recipients(with_recipient_files(entry.recipients), self.access.environment)
                return Sealing(compress=True, recipients=recipients)

            def opened_place() -> AbstractContextManager[Destination]:
                return opened_plain_destination(entry.location, self.access, retry_policy)

            return PlainCopy(
                name=entry.name,
                place=storage,
                retention=plain_retention(cluster, entry),
                sealing=sealing,
                within=promise.verified_within,
                opened=opened_place,
                disk=LocalDisk(),
                settings=self.settings(cluster, entry),
                state_directory=self.access.state_directory,
            )

        def opener(
            repository: RepositoryEntry, for_changes_of: str = ""
        ) -> Callable[[], AbstractContextManager[Repository]]:
            return lambda: opened_repository(
                repository.location,
                self.access,
                self.reporter,
                retry_policy,
                reads_only_new=self.reads_only_new,
                name=repository.name,
                for_changes_of=for_changes_of,
            )

        others = [
            repository
            for repository in cluster.repositories
            if repository.form is Form.REPOSITORY and repository is not entry
        ]
        return RepositoryCopy(
            name=entry.name,
            place=storage,
            settings=self.settings(cluster, entry),
            retention=entry.retention(cluster.tier),
            within=promise.verified_within,
            opened=opener(entry),
            location=entry.location,
            opened_for_changes=opener(entry, cluster.name),
            state_of=self._state_of,
            tools=self.tools,
            others=tuple(map(opener, others)) if entry.requires_copy else (),
            promised=promise.keep,
            documents=self.documents.setdefault(entry.location, {}),
            previous_policy=partial(self._previous_policy, cluster, entry),
        )

    def _previous_policy(self, cluster: Cluster, entry: RepositoryEntry, state: WriterState) -> PreviousPolicy | None:
        configuration = self.access.configuration
        if configuration is None or configuration.modified is None:
            return None
        policy = last_policy(state.directory, cluster.name)
        if policy is None and self._has_checked(cluster, entry):
            # Version 0.8.0 did not store the retention policy and did not support `keep_changes`.
            policy = entry.retention(replace(cluster.tier, changes=None))
        return None if policy is None else PreviousPolicy(policy, until=configuration.modified)

    def _has_checked(self, cluster: Cluster, entry: RepositoryEntry) -> bool:
        """Check whether an earlier run on this host has examined the repository, either while taking backups or while
        performing maintenance.
        """
        memory = RunJournal(self.access.state_directory, cluster.name, LocalDisk(), cluster.places).load()
        return memory.of(entry.name).points is not None

    def _counts_elsewhere(self, cluster: Cluster, promise: Promised, own: str, since: datetime) -> Iterator[KeyCount]:
        """Yield the etcd key counts that the cluster's other destinations have recorded. Destinations that do not
        respond in time are skipped.

        These counts show whether the number of keys decreased gradually. Without them, a gradual decrease may be
        reported as data loss.
        """

        def read(copy: ConfiguredCopy) -> list[KeyCount]:
            with copy.open() as opened:
                return opened.key_counts(since)

        jobs = {copy.name: partial(read, copy) for copy in self.copies(cluster, promise) if copy.name != own}
        for counts in ThreadedWorkers().work(jobs, promise.reach.total_seconds()).values():
            yield from counts if isinstance(counts, list) else ()

    def _settle_accepted(self, cluster: Cluster, entry: RepositoryEntry, findings: Sequence[Finding]) -> list[Finding]:
        losses = {one: one.kept for one in findings if isinstance(one, LossFinding) and one.kept is not None}
        accepted, settled = self._acceptances(cluster, entry.name) if losses else set(), set[Finding]()
        for finding, kept in losses.items():
            if is_accepted_elsewhere(kept, accepted, cluster.max_key_loss):
                # If the acknowledgement cannot be stored, keep the data loss warning so that the operator or the next
                # backup can resolve it.
                with suppress(errors.BackstayError):
                    give_up(kept, entry.location, self.access, _ACCEPTED, self.tools.clock.now(), keys=self.keys)
                    settled.add(finding)
        return [finding for finding in findings if finding not in settled]

    def _acceptances(self, cluster: Cluster, own: str) -> set[Acceptance]:
        """Return the records of data losses that an operator has acknowledged. They are read from this host and from
        every other repository that responds in time.
        """

        def read(copy: RepositoryCopy) -> list[Acceptance]:
            with copy.opened() as repository:
                notes = [release.accepted for release in read_releases(repository) if not release.compared_with]
            return [note for note in notes if note is not None and note.cluster == cluster.name]

        promise = promised_to(cluster)
        accepted = decode_acceptances(noted_on_host(self.access, cluster.name), cluster.name)
        others = (copy for copy in self.copies(cluster, promise) if copy.name != own)
        jobs = {copy.name: partial(read, copy) for copy in others if isinstance(copy, RepositoryCopy)}
        for notes in ThreadedWorkers().work(jobs, promise.reach.total_seconds()).values():
            accepted.update(notes if isinstance(notes, list) else ())
        return accepted

    def _state_of(self, repository: Repository) -> WriterState:
        trusted = (key for key in self.keys if repository.trust.writer(key.public) is not None)
        return state_of(self.access, repository, next(trusted, None))


@contextmanager
def opened_plain_destination(
    location: str, access: Access, retry_policy: RetryPolicy | None = None
) -> Iterator[Destination]:
    """Open the directory or bucket that stores the plain-file backups of `run` or `snapshot rotate`. Raises the same
    errors as `opened_destination`.
    """
    where = parse_location(location)
    with opened_destination(location, access, retry_policy) as store:
        yield Destination(store, Path(where.path) if where.scheme == "file" else None)


def plain_retention(cluster: Cluster, entry: RepositoryEntry) -> Retention:
    """Return the retention policy for plain-file backups.

    Files are normally kept for the `keep` duration. If the cluster's tier defines retention rules or counts and the
    destination does not set its own `keep`, the tier's policy applies instead.
    """
    if entry.keep is not None or cluster.tier.thinning is None:
        return Retention(entry.keeps(cluster.tier).length)
    policy = cluster.tier.retention
    return Retention(policy.all_within, policy.minimum_points, policy=policy)


def promised_to(cluster: Cluster, times: float = 1) -> Promised:
    """Return the backup objectives of `cluster`. For demonstrations, the intervals are divided by `times`; retention is
    not affected.
    """
    return promised(cluster.name, cluster.site, cluster.tier, times, cluster.paces, maintains=cluster.maintain)


def recorded_promise(cluster: Cluster, promise: Promised) -> Promise:
    """Convert the RPO, RTO and retention of `cluster` to the form stored in the audit log."""
    exceptions = (f"{entry.keep} in {entry.name}" for entry in cluster.repositories if entry.keep is not None)
    return Promise(
        rpo=_whole_seconds(promise.rpo),
        rto=_whole_seconds(promise.rto),
        retention="; ".join((cluster.tier.kept, *exceptions)),
        repositories=tuple(RepositoryRpo(name, _whole_seconds(promise.rpo_of(name))) for name in cluster.places),
    )


def _whole_seconds(span: timedelta) -> timedelta:
    return timedelta(seconds=math.ceil(span.total_seconds()))
