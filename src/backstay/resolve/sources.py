"""Open a SOURCE: a local or remote snapshot file, a directory of snapshots, a data directory, `live` or a backup in a
repository.

This module is used by the library and by most commands that read keys or objects:

    sources = Sources(connection, access, at="latest")
    with sources.open(source, reporter) as opened:                  a `backstay.sources.Source`
    with sources.open(other, reporter, at="latest") as second:      another source; this `at` overrides `sources.at`

Without `at`, a repository is opened at its newest restore point (`chosen_state.py`).

A repository can be specified by URL, by its configured name, or as a directory that contains `backstay.json`. A file,
or a directory without `backstay.json`, takes precedence over a configured repository with the same name. `REPO@BACKUP`
also selects a backup, so a command with two sources can open a different backup for each. If a configuration exists, a
backup ID or `latest` is sufficient (`copy_choice.py`).
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.errors import FormatError, OtherDatabase
from backstay.errors.suggest import OWN, advice, suggest
from backstay.resolve.buckets import explain_address, is_address, is_bucket_snapshot, local_snapshot
from backstay.resolve.connection_options import ConnectionSettings, password_required
from backstay.resolve.default_repository import (
    configured_repositories,
    is_backup_name,
    is_latest,
    name_as_source,
    repository_of,
)
from backstay.resolve.folders import chosen_point, chosen_snapshot, needs_choice
from backstay.resolve.legacy_history import with_legacy_key
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.repository_names import Named, look_up
from backstay.runtime import file_status, machine
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import lacks_its_log
from backstay.snapshot.opened.file_type import last_resort, other_copy
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.etcd.client import Client
lazy from backstay.repository.retention.pins import reserved
lazy from backstay.resolve.chosen_state import ChosenState, choose_state, report_state, report_unread
lazy from backstay.resolve.clusters import host_root, reach_and_report
lazy from backstay.resolve.copy_choice import CopyChoice, choose_copy
lazy from backstay.sources import Source
lazy from backstay.sources.open import LIVE, is_repository_text, open_direct
lazy from backstay.sources.repository.open import open_state

# A dataclass would trigger the lazy import if this type appeared directly in its annotations. The type alias prevents
# that.
type _Choice = CopyChoice | None

NO_CACHE = "none"


@dataclass(frozen=True, slots=True)
class Sources:
    """The options for opening sources."""

    connection: ConnectionSettings
    access: Access
    at: str = ""
    cluster: str = ""
    cache: str = ""
    adopt_log: bool = False
    source_wal_dir: Path | None = None
    in_part: bool = False
    """Whether to skip unreadable data instead of raising an error. This applies to keys that the etcd user may not read
    and, if a backup is selected by its full ID, to other corrupt manifests.
    """
    complete: Callable[[ConnectionSettings], ConnectionSettings] = password_required
    """A callback that handles a missing password, for example by prompting."""
    may_pin: bool = False
    """Whether to protect a backup from pruning while it is being read, which writes a small file to the repository."""
    live_snapshot: Path | None = None
    """A snapshot that is read in place of the running etcd (the source `live`). This prevents a compaction from
    removing revision history while the command runs.
    """
    copies: _Choice = None
    """The cluster's repositories in order of preference. Set only if the user did not specify a repository."""
    default_at: str = ""
    """The `--at` value to use for a repository if the user does not specify one. Empty selects the newest restore point."""
    on_omission: Callable[[], None] = lambda: None
    """A callback that is invoked if the opened restore point may be missing newer changes. The CLI then exits with status 3."""

    def of_all_copies(self, at: str, reporter: Reporter, *, accepts_older: bool = True) -> Sources:
        """Return a copy of these options in which the cluster's repositories are ranked by their restore point for `at`
        (see `choose_copy`). Raises the same errors as `repository_of`.
        """
        access = self.access
        default = repository_of(at, configured_repositories(access.config, access.environment), access, self.cluster)
        cache = self.cache_directory(access)
        copies = choose_copy(default, access, self.cluster, at, reporter, cache, accepts_older=accepts_older)
        return replace(self, copies=copies, cluster=copies.best.cluster)

    def in_best_copy(self, source: str) -> str:
        """Rewrite a source argument so that it refers to the highest-ranked repository instead of the default one.
        `source` must be the default repository or `latest`.
        """
        if self.copies is None or self.copies.best.name == self.copies.default:
            return source
        name = self.copies.best.name
        if (named := _named(name, self.access)) is not None:
            name = name_as_source(named)
        backup = source.rpartition("@")[2]
        return f"{name}@{backup}" if is_latest(backup) else name

    @contextmanager
    def open(self, source: str, reporter: Reporter, *, at: str | None = None, revision: int = 0) -> Iterator[Source]:
        """Open `source` as a context manager and report its findings. `revision` is the revision that the caller will
        read, if any.

        Errors from `open_direct`, `reach` and opening a repository are propagated. The file name is added to corruption
        errors.
        """
        try:
            with self._opened(source, reporter, self.at if at is None else at, revision) as opened:
                for finding in opened.findings:
                    reporter.warn(finding.sentence, code=finding.code)
                yield opened
        except OtherDatabase:
            raise
        except errors.RepositoryMissing as problem:
            explain_address(problem, source, self.access)
            raise
        except FormatError as problem:
            raise errors.FormatInvalid(
                problem.what,
                where=f"{source}, {problem.where}",
                why=problem.why,
                next_step=f"run `{suggest(OWN, 'backstay snapshot verify {}', source)}` to list all problems, and "
                f"{other_copy(source)}; " + last_resort(source),
            ) from problem

    @contextmanager
    def chosen_state(self, source: str, reporter: Reporter, at: str = "") -> Iterator[ChosenState]:
        """Open the repository `source` and select the restore point for `at`. Raises the same errors as `choose_state`."""
        found = find_repository(source, self.access)
        assert found is not None
        location, point, access = found
        cache = self.cache_directory(access)
        at = chosen_point(point, at) or self.default_at
        with opened_repository(
            location, access, reporter, read_only=True, may_pin=self.may_pin, cache=cache, accepts_remains=True
        ) as repository:
            yield choose_state(
                repository, at, self.cluster, access, reporter, copies=self.copies, accepts_damage=self.in_part
            )

    def report_omissions(self, source: str, reporter: Reporter) -> None:
        """Report any recent changes that cannot be read from the repository `source`. This is for commands that read
        its whole history.
        """
        with self.chosen_state(source, SilentReporter()) as chosen:
            report_unread(chosen, reporter)
            if chosen.omissions:
                self.on_omission()

    def connect(self, reporter: Reporter) -> Client:
        """Return a client for the etcd specified by the connection options. The caller must close it. Raises the same
        errors as `reach`.
        """
        root = host_root(self.access.environment)
        return Client(reach_and_report(self.complete(self.connection), reporter, root=root).options)

    def cache_directory(self, access: Access) -> Path | None:
        """Return the cache directory for remote repositories, or None if there is no cache."""
        if self.cache == NO_CACHE:
            return None
        if directory := self.cache or access.environment.get("BACKSTAY_CACHE_DIR", ""):
            return Path(directory)
        return machine.cache_directory(access.environment)

    @contextmanager
    def _opened(self, source: str, reporter: Reporter, at: str, revision: int) -> Iterator[Source]:
        if source == LIVE and self.live_snapshot is not None:
            with open_direct(str(self.live_snapshot)) as snapshot:
                yield snapshot
            return
        found = find_repository(source, self.access)
        if found is not None and found[1] == source and is_latest(source) and self.copies is None:
            of_all = self.of_all_copies(source, reporter)
            with of_all._opened(of_all.in_best_copy(source), reporter, at, revision) as latest:
                yield latest
            return
        if found is None:
            if needs_choice(source):
                source = chosen_snapshot(source, self.access.unpacking(), reporter, at=at, cluster=self.cluster)
            else:
                refuse_point(source, at, self.cluster)
            if lacks_its_log(Path(source)):
                whole = Path(source).absolute().parents[2]
                reporter.warn(
                    f"`{source}` is only the etcd database file and may be missing recent writes from the WAL; to "
                    f"include them, specify the data directory `{whole}`"
                )
            unpacking = self.access.unpacking(adopt_log=self.adopt_log, source_wal_dir=self.source_wal_dir)
            with (
                local_snapshot(source, self.access, reporter.watch()) as path,
                open_direct(
                    str(path) if is_address(source) else source,
                    connect=lambda: self.connect(reporter),
                    unpacking=with_legacy_key(unpacking, Path(source)),
                    in_part=self.in_part,
                ) as opened,
            ):
                yield opened
            return
        _, point, access = found
        with (
            self.chosen_state(source, reporter, at) as chosen,
            reserved(chosen.repository, chosen.state.point, since=chosen.last_sequence),
            open_state(chosen.repository, chosen.state, omissions=chosen.omissions) as saved,
        ):
            if not (point or at or revision):
                report_state(chosen, access, reporter, SystemClock().now())
            if chosen.omissions and not 0 < revision <= saved.revision:
                report_unread(chosen, reporter)
                self.on_omission()
            yield saved


def refuse_point(source: str, at: str, cluster: str) -> None:
    """Raise `Usage` if `--at` or `--cluster` is used with a source that is not a repository."""
    if at or cluster:
        raise errors.Usage(
            f"cannot select a backup because `{source}` is not a repository",
            where=source,
            next_step=advice(
                "remove --at and --cluster; to read older data from a file, specify a revision, as in `backstay keys "
                "FILE --revision 120`"
            ),
        )


def has_several_backups(source: str, access: Access) -> bool:
    """Check whether `source` is a repository or a directory of snapshots, from which `--at` and `--cluster` can select
    a backup.
    """
    return find_repository(source, access) is not None or needs_choice(source)


def find_repository(source: str, access: Access) -> tuple[str, str, Access] | None:
    """Return the location, backup name (possibly empty) and `Access` for the repository that `source` refers to, or
    None for other sources.
    """
    if source == LIVE or is_bucket_snapshot(source, access):
        return None
    whole = _location(source, access)
    if whole is not None:
        return whole[0], "", whole[1]
    if is_backup_name(source) and (repositories := configured_repositories(access.config, access.environment)):
        named = repository_of(source, repositories, access)
        return named.entry.location, source, replace(access.of(named.configuration), named=named)
    before, separator, point = source.rpartition("@")
    if not separator or not point or file_status.exists(Path(source)):
        return None
    parted = _location(before, access)
    return (parted[0], point, parted[1]) if parted is not None else None


def _location(text: str, access: Access) -> tuple[str, Access] | None:
    _, has_scheme, rest = text.partition("://")
    if has_scheme:
        # Only an `@` in the path introduces a backup name. An `@` before the host ends the user name.
        path = rest.partition("/")[2]
        return (text, access) if is_repository_text(text) and "@" not in path else None
    is_repository = is_repository_text(text)
    if file_status.exists(Path(text)) and not is_repository:
        return None
    if (named := _named(text, access)) is not None:
        return named.entry.location, replace(access.of(named.configuration), named=named)
    return (text, access) if is_repository else None


def _named(text: str, access: Access) -> Named | None:
    try:
        return look_up(text, access.config, access.environment, Path())
    except errors.Usage:
        return None  # `text` is neither a file nor a configured name, so the caller will report a missing file.
