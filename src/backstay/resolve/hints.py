"""Add hints to the errors raised when a repository cannot be opened. Typical causes are an unmounted disk, a mistyped
path, a wrong key and a key that belongs to another user.
"""

import difflib
import os
import pwd
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.blobs import open_store, parse_location
from backstay.durable.mounts import not_mounted, unmounted
from backstay.durable.state_directory import StateDirectory
from backstay.errors.suggest import OWN, fragment, suggest
from backstay.repository.object_names import DESCRIPTION
from backstay.resolve.folders import is_folder
from backstay.resolve.identities import given_identities
from backstay.resolve.key_files import STANDARD_INPUT
from backstay.runtime import file_status
lazy from backstay.blobs.object_store import ObjectBlobStore

_STATE_BELOW_HOME = Path(".local") / "state" / "backstay"
_MOST_ENTRIES = 200
"""The maximum number of entries to check in one directory when searching for a repository."""
_MOST_FOLDERS = 10
"""The maximum number of top-level directories in a bucket to check for a repository, because each check costs a
request. The limit for directories and subdirectories together is twice this number.
"""


class TriedKeys(NamedTuple):
    """The ways of decrypting a repository that the user supplied (key files, a passphrase or key management services),
    and whether they provided a usable identity.
    """

    identity_files: tuple[str, ...]
    environment: Mapping[str, str]
    configured: Path | None  # The identity file specified in backstay.toml.
    is_given: bool
    has_passphrase: bool
    asks_services: bool
    has_read: bool  # Whether an identity was read from a file.
    has_asked: bool  # Whether an identity came from a passphrase or a key management service.


def explain_location(problem: errors.BackstayError, location: str, *, may_be_new: bool) -> None:
    """Add hints to the error for a location that does not contain a repository.

    The location may be an unmounted mount point, where a new repository would fill the system disk. Creating one is
    therefore suggested only if `may_be_new` is set. Callers set it if the command may write to a repository that was
    not specified by name.
    """
    if not isinstance(problem, errors.RepositoryMissing | errors.StorageAbsent):
        return
    where = parse_location(location)
    if not may_be_new and where.scheme == "file" and _is_vacant(Path(where.path)):
        problem.next_step = f"mount the disk or network share that contains `{where.path}`, or correct the location"
    elif not may_be_new and isinstance(problem, errors.RepositoryMissing):
        problem.next_step = "check the location" + (
            "; if it is on a separate disk or network share, mount it first" if where.scheme == "file" else ""
        )
    if where.scheme == "file" and (point := unmounted(where.path)):
        problem.why, problem.next_step = not_mounted(point)
    elif meant := _nearby_repository(location):
        problem.next_step = f"specify `{meant}` if you meant that repository; otherwise {problem.next_step}"
    elif (
        isinstance(problem, errors.RepositoryMissing)
        and where.scheme == "file"
        and not may_be_new
        and _has_toml(where.path)
    ):
        problem.next_step = f"for a directory of configuration files, use `{fragment('--config {}', where.path)}`"
    elif isinstance(problem, errors.RepositoryMissing) and where.scheme == "file" and is_folder(where.path):
        problem.why = "the directory contains snapshot files but is not a repository"
        problem.next_step = (
            f"run `{suggest(OWN, 'backstay list {}', where.path)}` to list and verify them, or `backstay import` to "
            "copy them into a repository"
        )


def name_repositories_in_bucket(problem: errors.BackstayError, location: str, credentials: Mapping[str, str]) -> None:
    """Add the repositories found under a bucket location to a `RepositoryMissing` error, because a new operator may
    know only the bucket name.
    """
    if not isinstance(problem, errors.RepositoryMissing) or parse_location(location).scheme not in ("s3", "az", "gs"):
        return
    start, mark, parameters = location.partition("?")
    found = []
    with suppress(errors.BackstayError), closing(open_store(location, credentials)) as store:
        assert isinstance(store, ObjectBlobStore)
        folders = list(store.folders()[:_MOST_FOLDERS])
        folders += [below for folder in folders for below in store.folders(folder)]
        for folder in folders[: 2 * _MOST_FOLDERS]:
            with suppress(errors.BlobNotFound, errors.BlobNameInvalid):
                store.stat(f"{folder}/{DESCRIPTION}")
                found.append(f"`{start.rstrip('/')}/{folder}{mark}{parameters}`")
    if found:
        problem.next_step = f"specify one of the repositories under this location: {', '.join(found)}"


def explain_missing_key(problem: errors.BackstayError, tried: TriedKeys) -> None:
    """Add the likely cause and next step to a `KeyUnavailable` error."""
    configured, mistake = tried.configured, ""
    if tried.has_passphrase and not tried.has_asked:
        mistake = "a passphrase was provided, but this repository can only be unlocked with a key file"
    elif tried.has_passphrase and not tried.has_read and not tried.asks_services:
        mistake = "the passphrase is incorrect"
        problem.next_step = (
            "enter the passphrase again, or unlock the repository with the recovery kit by adding --identity KIT"
        )
    elif not tried.has_read and not tried.has_asked and given_identities(tried.identity_files, tried.environment):
        mistake = "an SSH key was specified, but SSH keys can only decrypt standalone files, not repositories"
        problem.next_step = "specify an age private key, such as the recovery kit, with --identity FILE"
    elif tried.has_read and not tried.has_asked:
        problem.what = f"wrong key: {_names_of_keys(tried)} cannot decrypt this backup"
        mistake = (
            "this private key has been replaced, belongs to another repository, or does not have access to this backup"
        )
    elif not tried.is_given and "SUDO_USER" in tried.environment:
        problem.next_step += (
            "; sudo drops environment variables such as BACKSTAY_IDENTITY unless you use --preserve-env=NAME"
        )
    problem.why = "; ".join(filter(None, (mistake, problem.why)))
    if configured is not None and not os.path.exists(configured):
        problem.next_step = (
            f"specify {configured.name} or this repository's recovery kit with --identity FILE. To avoid storing the "
            "key on this host, use `--identity -` to read it from standard input"
        )
    elif configured is not None and tried.is_given:
        problem.next_step = f"omit the key that you specified so that backstay uses `{configured}` from backstay.toml"


def _names_of_keys(tried: TriedKeys) -> str:
    names = [name for name, _ in given_identities(tried.identity_files, tried.environment)] or [str(tried.configured)]
    return "the specified key" if names[-1] in STANDARD_INPUT else names[-1]


def explain_signing_key(
    problem: errors.BackstayError, repository: str, system_state: str, environment: Mapping[str, str]
) -> None:
    """Add a hint if the signing key may be in another user's state directory.

    Each user has a separate state directory, so the host's key may belong to root or to the user who ran sudo.
    """
    if os.geteuid() != 0:
        if os.path.isdir(system_state):
            problem.next_step = f"if backups on this host run as root, run the command with sudo; {problem.next_step}"
        return
    with suppress(KeyError, OSError):
        state = Path(pwd.getpwnam(environment["SUDO_USER"]).pw_dir) / _STATE_BELOW_HOME
        if file_status.is_file(StateDirectory(state).signing_key(repository)):
            option = fragment("--state-dir {}", state)
            problem.next_step = (
                f"add `{option}`, because this host's signing key is in the state directory of the user who ran sudo, "
                "not in root's"
            )


def _nearby_repository(location: str) -> str:
    """Find a repository above or below `location`, or at a similar path. Return an empty string if there is none.

    Remote storage is not searched.
    """
    where = parse_location(location)
    if where.scheme != "file":
        return ""
    path = Path(os.path.abspath(where.path))
    for above in path.parents:
        if _is_repository(above):
            return str(above)
    existing = next(ancestor for ancestor in (path, *path.parents) if os.path.isdir(ancestor))
    if existing == Path("/"):
        return ""
    below = {str(repository.relative_to(existing)): str(repository) for repository in _repositories_below(existing)}
    if existing == path:
        return next(iter(below.values()), "")
    similar = difflib.get_close_matches(str(path.relative_to(existing)), below, n=1)
    return below[similar[0]] if similar else ""


def _has_toml(directory: str) -> bool:
    return any(file_status.glob(Path(directory), "*.toml"))


def _is_vacant(path: Path) -> bool:
    """Check whether `path` or its nearest existing ancestor is an empty directory, which suggests an unmounted mount point."""
    absolute = Path(os.path.abspath(path))
    existing = next(ancestor for ancestor in (absolute, *absolute.parents) if os.path.lexists(ancestor))
    try:
        return not any(existing.iterdir())
    except OSError:
        return False


def _is_repository(path: Path) -> bool:
    return os.path.isfile(path / DESCRIPTION)


def _repositories_below(directory: Path, levels: int = 2) -> Iterator[Path]:
    with suppress(OSError), os.scandir(directory) as entries:
        for entry in islice(entries, _MOST_ENTRIES):
            if not entry.is_dir(follow_symlinks=False):
                continue
            path = Path(entry.path)
            if _is_repository(path):
                yield path
            elif levels > 1:
                yield from _repositories_below(path, levels - 1)
