"""Accesses a cluster's repositories from one host during `deploy`, using the credentials that the host's systemd units
will have.
"""

import os
import random
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.init import InitOptions, require_usable
from backstay.backups.create.signing_keys import admitted_writer
from backstay.blobs.capability_probe import NAME_PREFIX
from backstay.blobs.interface import BlobStore, read_all
from backstay.blobs.location import parse_location
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster
from backstay.crypto.signatures import SEED_SIZE, SigningKey
from backstay.durable import LocalDisk, rewrite
from backstay.durable.mounts import require_mounted
from backstay.durable.state_directory import StateDirectory
from backstay.formats.break_kind import BreakKind
from backstay.jobs.deploy.repository_changes import Presence, RepositoryFacts
from backstay.jobs.setup.new_repository import make_directory, report_findings
from backstay.jobs.switch.configuration import adopt_copy
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.notes.forwarding import put_forwarding, read_forwarding, remove_forwarding
from backstay.repository.repository import Repository, open_repository, refuse_occupied
from backstay.repository.retention.break_holds import put_break_hold
from backstay.repository.retention.reserved_space import keep_room
from backstay.resolve.forwarding import report_forwarding
from backstay.resolve.repositories import (
    Access,
    explain_loss,
    full_location,
    opened_destination,
    opened_repository,
    opened_store,
    remember_trust,
    remembered_repository,
    state_of,
)
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter, SilentReporter

_FEW_RETRIES = RetryPolicy(attempts=3, total_seconds=10)


def remembered_locations(access: Access, cluster: Cluster) -> dict[str, str]:
    """Return the location that this host last used for each repository of `cluster`, keyed by name.

    The run journal is also read, to cover hosts deployed by an earlier release and moves completed by `copy --switch`.
    """
    state = access.state_directory
    files = file_status.glob(StateDirectory(state).cluster(cluster.name).repositories, "*")
    locations = {file.name: file.read_text(errors="replace").removesuffix("\n") for file in files}
    for name, copy in RunJournal(state, cluster.name, LocalDisk()).load().copies.items():
        if name in cluster.places and copy.last_good is not None:
            locations[name] = copy.location or cluster.places[name]
    return locations


def new_marker() -> str:
    """Return a random name for a temporary test object."""
    return f"{NAME_PREFIX}{os.urandom(8).hex()}"


class HostRepositories:
    """The repositories of `cluster` as accessed from this host. `remembered` maps repository names to their last known
    locations.
    """

    def __init__(self, cluster: Cluster, access: Access, remembered: Mapping[str, str], reporter: Reporter) -> None:
        self._cluster = cluster
        self._access = access
        self._remembered = remembered
        self._reporter = reporter

    def facts(self, name: str) -> RepositoryFacts:
        """Inspect the repository `name` without modifying it. Storage errors are propagated."""
        location = self._cluster.places[name]
        try:
            return self._facts_of_existing(name)
        except (errors.RepositoryMissing, errors.StorageAbsent) as problem:
            absence = problem
        if (where := parse_location(location)).scheme == "file":
            self._require_mounted(location, where.path)
        has_backups = self._has_stored_backups(location)
        remembered_at = location if has_backups else self._remembered.get(name, "")
        if not remembered_at and isinstance(absence, errors.StorageAbsent) and not _can_create_directory(location):
            raise absence
        return RepositoryFacts(
            location=location,
            presence=Presence.EMPTY,
            remembered_at=remembered_at,
            loss_advice=absence.next_step if has_backups else "",
        )

    def require_write_access(self, name: str) -> None:
        """Verify write access by writing and reading a test object. Most storage errors are propagated."""
        marker = new_marker()
        try:
            with self._store(name) as store:
                store.put(marker, marker.encode())
                try:
                    read_all(store, marker, limit_bytes=len(marker))
                finally:
                    _delete_if_allowed(store, marker)
        except errors.StorageAbsent:
            if name in self._remembered:
                # A missing directory is only an error for a known repository. For a new one, the directory is created
                # later.
                raise
        except errors.StorageDenied as problem:
            raise problem.restated(
                f"the new credentials for {name} were not saved because they do not give this host read and write access",
                where=problem.where,
                why=f"{problem.what}: {problem.why}",
                next_step="grant these credentials access, or specify different credentials",
            ) from problem

    def put_marker(self, name: str, marker: str) -> bool:
        """Check that the storage is suitable for a repository, and write a test object that the other hosts must be
        able to find.

        Return whether a local directory had to be created.
        """
        location = self._cluster.places[name]
        where = parse_location(location)
        is_new_directory = where.scheme == "file" and not os.path.isdir(where.path)
        make_directory(location, self._access, SilentReporter())
        with opened_destination(location, self._access) as store:
            report_findings(require_usable(store, InitOptions(""), SystemClock(), random.Random()), self._reporter)
            store.put(marker, marker.encode())
        return is_new_directory

    def finds_marker(self, name: str, marker: str) -> bool:
        """Check whether the test object written by another host is visible from this host."""
        with suppress(errors.BlobNotFound, errors.StorageAbsent), self._store(name) as store:
            store.stat(marker)
            return True
        return False

    def remove_marker(self, name: str, marker: str, *, with_directory: bool) -> None:
        """Delete the test object written by `put_marker`, and optionally its directory."""
        with self._store(name) as store:
            _delete_if_allowed(store, marker)
        if with_directory:
            with suppress(OSError):
                os.rmdir(parse_location(self._cluster.places[name]).path)

    def create(self, name: str, documents: Mapping[str, bytes]) -> None:
        """Create a repository from documents that were signed on the administrator's machine. Raises `RepositoryExists`."""
        location = self._cluster.places[name]
        make_directory(location, self._access, self._reporter)
        with opened_destination(location, self._access) as store:
            refuse_occupied(store)
            # Write the description last, because it marks the repository as complete.
            for document in (object_names.trust(1), object_names.DESCRIPTION):
                if not put_once(store, document, documents[document]):
                    raise errors.RepositoryExists(
                        "another process is creating a repository at this location", where=store.location
                    )
            keep_room(store)

    def create_key(self, name: str) -> tuple[str, Mapping[str, bytes]]:
        """Generate the signing key that this host will use once it is granted write access. Return the public key,
        together with the repository's descriptor and trust documents.
        """
        with self._opened(name) as (repository, state):
            key = SigningKey(os.urandom(SEED_SIZE))
            state.prepare(key)
            return key.public, repository.root_documents

    def store_trust(self, name: str, number: int, document: bytes) -> None:
        """Store the trust document that admits this host. Raises `CommitLost`."""
        with self._opened(name) as (repository, state):
            if not put_once(repository.store, object_names.trust(number), document):
                raise errors.CommitLost(
                    f"another process modified the host list of {name} concurrently", next_step="run the command again"
                )
            state.settle(open_repository(repository.store, ()))
            state.pin(repository.description.root)
            remember_trust(self._access, repository)

    def hold_newest(self, name: str, now: datetime) -> None:
        """Place a retention hold on the cluster's newest backup, if there is one."""
        with self._opened(name) as (repository, state):
            if points := [point for point in read_catalogue(repository).points if point.cluster == self._cluster.name]:
                key = state.signing_key()
                put_break_hold(repository, points[-1:], BreakKind.NEW_HOSTS, key, now=now, entropy=os.urandom)

    def leave_forwarding(self, name: str, former_access: Access, now: datetime) -> None:
        """If this host is switching to a copy of the repository `name`, leave a forwarding note at the old location
        that points to the new one.

        `copy --switch` cannot always write this note itself, because only a machine with write access to the repository
        can sign it. Failures are reported but not raised, because the old storage may no longer exist.
        """
        if not self._has_moved(name):
            return
        former = self._remembered[name]
        try:
            with self._store(name) as new_store, opened_store(former, former_access, _FEW_RETRIES) as old_store:
                new = open_repository(new_store, ())
                old = open_repository(old_store, ())
                state = state_of(self._access, new)
                if old.id != new.id or not state.has_signing_key() or read_forwarding(old) is not None:
                    return
                put_forwarding(old, full_location(self._cluster.places[name], self._access), state.signing_key(), now)
                if read_forwarding(new) == read_forwarding(old):  # Both locations refer to the same storage.
                    remove_forwarding(old)
        except errors.BackstayError as problem:
            self._reporter.note(
                f"could not record the new location of {name} in a forwarding note at the old location: {problem.what}"
            )

    def remember(self, found: list[str]) -> None:
        """Record the locations of the repositories in `found`, and remove the entries of repositories that are no
        longer configured.
        """
        directory = StateDirectory(self._access.state_directory).cluster(self._cluster.name).repositories
        for name in found:
            self._adopt_if_moved(name)
            content = f"{self._cluster.places[name]}\n".encode()
            if not file_status.exists(directory / name) or (directory / name).read_bytes() != content:
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                rewrite(LocalDisk(), directory / name, content, mode=0o600)
        configured = self._access.configuration.repositories if self._access.configuration else self._cluster.places
        for file in list(file_status.glob(directory, "*")):
            if file.name not in configured:
                file.unlink()

    def _has_moved(self, name: str) -> bool:
        """Check whether this host last used the repository `name` at a different location."""
        return self._remembered.get(name) not in (None, self._cluster.places[name])

    def _facts_of_existing(self, name: str) -> RepositoryFacts:
        location = self._cluster.places[name]
        # If the repository has moved, the new location may be missing this host's latest backups. Do not mistake that
        # for a rollback of the repository.
        if self._has_moved(name):
            with self._store(name) as store:
                repository = open_repository(store, ())
            state_of(self._access, repository).require_same_trust(repository)
        else:
            with opened_repository(location, self._access, self._reporter, _FEW_RETRIES, read_only=True) as repository:
                pass
        state = state_of(self._access, repository)
        is_admitted = admitted_writer(repository, state) is not None
        trust = repository.trust
        own = trust.writer(state.signing_key().public) if state.has_signing_key() else None
        return RepositoryFacts(
            location=location,
            presence=Presence.FOUND,
            remembered_at=self._remembered.get(name, ""),
            forwarding=self._forwarding(name, repository),
            roots=repository.roots,
            is_admitted=is_admitted,
            has_revoked_key=own is not None and own.revoked is not None,
            writers=tuple((writer.label, writer.revoked is not None) for writer in trust.writers),
            key_services=tuple(sorted({recipient.type for recipient in trust.recipients if recipient.is_service})),
            documents=repository.root_documents,
        )

    def _forwarding(self, name: str, repository: Repository) -> str:
        """Describe the forwarding note that `copy --switch` leaves at a repository's old location, or return "" if
        there is none to report.

        Anyone who can write to the storage can forge a note. A note that cannot be verified is therefore reported only
        if this host is about to switch to the location that contains it.
        """
        note = read_forwarding(repository)
        if note is None or (note.time is None and not self._has_moved(name)):
            return ""
        report_forwarding(repository)
        return repository.forwarding

    def _require_mounted(self, location: str, path: str) -> None:
        try:
            require_mounted(path, "the repository would be created")
        except errors.StorageAbsent as problem:
            with opened_store(location, self._access, read_only=True) as store:
                explain_loss(problem, location, store, self._access)
            raise

    def _has_stored_backups(self, location: str) -> bool:
        with opened_store(location, self._access, read_only=True) as store:
            return remembered_repository(location, store, self._access) is not None

    def _adopt_if_moved(self, name: str) -> None:
        if self._has_moved(name):
            adopt_copy(self._cluster.places[name], self._access)

    @contextmanager
    def _store(self, name: str) -> Iterator[BlobStore]:
        with opened_store(self._cluster.places[name], self._access, _FEW_RETRIES) as store:
            yield store

    @contextmanager
    def _opened(self, name: str) -> Iterator[tuple[Repository, WriterState]]:
        self._adopt_if_moved(name)
        with opened_repository(self._cluster.places[name], self._access, self._reporter) as repository:
            yield repository, state_of(self._access, repository)


def _can_create_directory(location: str) -> bool:
    """Check whether the repository's directory may be created.

    Buckets are never created. Neither are local parent directories, because a missing parent suggests an unmounted
    disk.
    """
    where = parse_location(location)
    return where.scheme == "sftp" or (where.scheme == "file" and os.path.isdir(os.path.dirname(where.path.rstrip("/"))))


def _delete_if_allowed(store: BlobStore, name: str) -> None:
    with suppress(errors.BackstayError):  # The host's access key may not have delete permission.
        store.delete(name)
