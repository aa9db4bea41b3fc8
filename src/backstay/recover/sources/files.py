"""Finds snapshot files: in the directories in which `doctor` looks, and among the plain copies in a bucket."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from functools import partial
from itertools import takewhile
from pathlib import Path

from backstay import errors
from backstay.backup.import_files.timestamps import UnclearDate, dated_path
from backstay.blobs import BlobStore
from backstay.durable import LocalDisk, durable_file
from backstay.errors.suggest import Command, fragment
from backstay.host import Host
from backstay.host.silent_mounts import Mount, is_below
from backstay.policy.plain_retention import Whose
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, NewDirectory, unreachable
from backstay.restore import backup_files
from backstay.rotate.destination import Destination, examine
from backstay.rotate.file_names import AGE
from backstay.rotate.origin import Origin
from backstay.snapshot.canonical import SnapshotFile, build_canonical
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import examine as examine_source

_ZONES = timedelta(hours=26)
"""A time in a name may be local, so it differs from the time of the file by less than this, unless the file is a later copy."""


def find_files(
    host: Host, named: Iterable[Path], data_directory: Path | None, silent: Sequence[Mount]
) -> Iterator[Candidate]:
    """The snapshots in the usual directories and in the `named` ones. `silent` are mounts whose server does not answer."""
    named = tuple(named)
    for directory in dict.fromkeys([*named, *map(host.path, backup_files.USUAL_DIRECTORIES)]):
        if why := _why_unreadable(directory, silent, is_expected=directory in named):
            yield unreachable(str(directory), errors.SOURCE_UNREADABLE.error(why))
    for found in backup_files.look(host, named, data_directory, silent):
        for file in found.files:
            time = file.saved or _saved(file.path, file.modified)
            yield of_file(
                LocalSource(file.path), time, file.revision, is_dated=file.saved is not None, problem=file.problem
            )


def of_file(
    source: LocalSource,
    time: datetime | None,
    revision: int | None = None,
    *,
    is_dated: bool = False,
    problem: str = "",
) -> Candidate:
    """The candidate for a file on this host."""
    options = fragment("--from {}", source.path)
    return Candidate(str(source.path), Kind.FILE, options, time, lambda _: source, revision, is_dated, problem)


def at_revision(whole: Candidate, revision: int, at: str, unpacking: Unpacking) -> Candidate:
    """The candidate for an older revision in the history of the file `whole`. `at` is how the user has named that revision."""

    def fetch(new_directory: NewDirectory) -> LocalSource:
        source, directory = whole.fetch(new_directory), new_directory()
        target, end = directory / f"revision-{revision}.db", (revision + 1).to_bytes(8, "big")
        with source.open(unpacking) as store, durable_file(LocalDisk(), target) as durable:
            examine_source(store, skip_hash_check=source.skip_hash_check, progress=unpacking.progress)
            file, page_size = SnapshotFile(durable, store.database.page_size), store.database.page_size
            records = takewhile(lambda element: element[0] < end, store.elements(1))
            file.finish(build_canonical(store.entries(), records, page_size=page_size, sink=file.add), target)
        return LocalSource(target, fetched=directory)

    options = fragment("{} --at {}", Command(whole.options), at)
    return Candidate(f"{whole.name} at revision {revision}", Kind.FILE, options, None, fetch, revision, backup=whole)


def find_plain_copies(store: BlobStore, location: str, cluster: str, unpacking: Unpacking) -> Iterator[Candidate]:
    """The plain copies in the `store` at `location`, except those of another cluster. Raises the errors of the store."""
    origin, (folder, mark, parameters) = Origin(name=cluster), location.partition("?")
    for held in examine(Destination(store)).backups:
        if origin.whose(held.origin) is Whose.ANOTHER:
            continue
        address = f"{folder.rstrip('/')}/{held.file.name}"
        yield Candidate(
            name=address,
            kind=Kind.FILE,
            options=fragment("--from {}", address + mark + parameters),
            time=held.file.saved,
            fetch=partial(_download, store, held.file.name, unpacking),
            revision=held.file.revision,
            is_dated=True,
            problem=held.flaw if held.has_record else "",
        )


def _download(store: BlobStore, name: str, unpacking: Unpacking, new_directory: NewDirectory) -> LocalSource:
    if name.endswith(AGE) and not unpacking.identities():
        raise errors.DECRYPTION_FAILED.error(
            "the file is encrypted with age", where=name, next_step="specify the secret key with --identity FILE"
        )
    directory, progress = new_directory(), unpacking.progress
    progress.begin(f"downloading {name}", store.stat(name).size)
    with durable_file(LocalDisk(), directory / name) as file:
        for chunk in store.get(name):
            file.write([chunk])
            progress.advance(len(chunk))
    return LocalSource(directory / name, fetched=directory)


def _saved(path: Path, modified: datetime) -> datetime:
    """The time of the file, or the time in its name if the file was copied later."""
    try:
        named = dated_path(path, modified).time
    except UnclearDate:
        return modified
    return named if modified - named > _ZONES else modified


def _why_unreadable(directory: Path, silent: Sequence[Mount], *, is_expected: bool) -> str:
    if is_below(directory, silent):
        return "the server of this file system does not answer"
    try:
        next(directory.iterdir(), None)
    except (FileNotFoundError, NotADirectoryError):
        return "the directory does not exist" if is_expected else ""
    except OSError as problem:
        return problem.strerror or str(problem)
    return ""
