"""Collect the private keys and the WAL directory that are needed to open a snapshot or a data directory."""

import contextlib
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.errors.suggest import ROUTINE, suggest
from backstay.runtime import file_status
lazy from backstay.crypto import is_for_age
lazy from backstay.crypto.identity_files import read_age_identities
lazy from backstay.host.discovery import discover
lazy from backstay.resolve.clusters import host_root
lazy from backstay.resolve.key_files import HeldKey, is_lasting, read_key_file
lazy from backstay.runtime.small_files import read_small
lazy from backstay.snapshot.opened import Unpacking
lazy from backstay.telemetry import Progress, SilentProgress
lazy from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

_VARIABLE = "BACKSTAY_IDENTITY"
_SECRET = "AGE-SECRET-KEY-"
_SERVICES = "kms"
"""The `--identity` value that means "use a key management service". This works for repositories but not for standalone
files. The value must equal `key_services.IDENTITY_WORD`.
"""


def unpacking_with(
    identity_files: Sequence[str],
    environment: Mapping[str, str],
    *,
    progress: Progress | None = None,
    scratch: Path | None = None,
    adopt_log: bool = False,
    source_wal_dir: Path | None = None,
) -> Unpacking:
    """Return the settings for opening compressed and encrypted files. Identities are read only if a file is encrypted.

    `source_wal_dir` is the WAL directory if it is outside the data directory. On the member's own host, backstay finds
    it automatically.
    """

    def identities() -> Sequence[Any]:
        return read_age_identities(given_identities(identity_files, environment))

    return Unpacking(
        identities,
        environment,
        scratch,
        progress=progress or SilentProgress(),
        adopt_log=adopt_log,
        log_of=lambda directory: _log_directory(directory, source_wal_dir, environment),
    )


def _log_directory(source: Path, named: Path | None, environment: Mapping[str, str]) -> Path | None:
    """Return the WAL directory of the data directory `source` if the WAL is stored outside it, or None.

    A directory that the user specified (`named`) always takes precedence. Otherwise, if `source` has no WAL of its own,
    use the `--wal-dir` of the etcd on this host that uses `source`.
    """
    if named is not None or not file_status.is_dir(source) or file_status.exists(source / "member" / "wal"):
        return named
    if not file_status.is_dir(source / "member"):
        return None
    own = source.resolve()
    for installation in discover(host_root(environment)).found:
        if (
            installation.data_dir is not None
            and installation.wal_dir is not None
            and installation.data_dir.resolve() == own
        ):
            return installation.wal_dir
    return None


def given_identities(files: Sequence[str], environment: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the name and text of each specified identity. `BACKSTAY_IDENTITY` is used if `files` is empty."""
    found = [(str(name), _text_of(name)) for name in files if name != _SERVICES]
    variable = environment.get(_VARIABLE, "")
    if variable and variable != _SERVICES and not files:
        is_itself = _SECRET in variable.upper() or "PRIVATE KEY-----" in variable
        found.append((_VARIABLE, variable if is_itself else read_identity(Path(variable))))
    return found


def _text_of(name: str) -> str:
    return name.text if isinstance(name, HeldKey) else read_identity(Path(name))


def held_identities(files: Sequence[str], environment: Mapping[str, str]) -> tuple[str, ...]:
    """Read the specified identities into memory so that the user can remove the key file during a long-running command."""
    held = (HeldKey.of(name, text) for name, text in given_identities(files, environment))
    return (*held, *(name for name in files if name == _SERVICES))


def with_recipient_files(texts: Sequence[str]) -> list[str]:
    """Return the recipients in `texts`, expanding each file name into the recipients in that file, like `age -R`.

    For example, a file can be `~/.ssh/id_ed25519.pub`. Raises `RecipientInvalid` if a file does not contain any
    recipients.
    """
    found: list[str] = []
    for text in map(str.strip, texts):
        path = Path(text).expanduser()
        if is_for_age(text) or not file_status.is_file(path):
            found.append(text)
            continue
        try:
            lines = [line.strip() for line in read_small(path).decode("utf-8-sig").splitlines()]
        except (OSError, UnicodeDecodeError) as problem:
            raise errors.RecipientInvalid(
                "cannot read the recipients file",
                where=text,
                why=str(problem),
                next_step="specify a readable UTF-8 text file with one public key per line",
            ) from problem
        inside = [line for line in lines if is_for_age(line)]
        if not inside and any(line.startswith("-----BEGIN PGP PUBLIC") for line in lines):
            raise errors.RecipientInvalid(
                "gpg keys must be in the gpg keyring and cannot be read from a file",
                where=text,
                next_step=f"run `{suggest(ROUTINE, 'gpg --import {}', path)}`, then specify the key's email address "
                "instead of the file",
            )
        if not inside:
            why = "no line begins with age1, ssh-ed25519 or ssh-rsa"
            raise errors.RecipientInvalid("the file does not contain a public key", where=text, why=why)
        found += inside
    return found


def readable_by_others(files: Sequence[str]) -> list[str]:
    """Return the identity files that are world-readable."""
    found = []
    for name in files:
        with contextlib.suppress(OSError):
            if is_lasting(name) and stat.S_IMODE(Path(name).stat().st_mode) & stat.S_IROTH:
                found.append(name)
    return found


def read_identity(
    path: Path, option: str = "--identity", kind: type[errors.BackstayError] = errors.IdentityInvalid
) -> str:
    """Read the key file `path` that was passed to `option`. Raises an error of type `kind`, or `Usage` if the name is empty."""
    if path == Path():
        raise errors.Usage(
            f"{option} was given an empty file name",
            next_step="specify the path to the key file; if the path comes from a shell variable, check that the "
            "variable is set",
        )
    if _SECRET in str(path).upper():
        raise kind(
            f"{option} expects a file name but was given the key itself",
            where=option,
            why="command lines are visible to other users on this host and are saved in the shell history",
            next_step=f"use `{option} -` and paste the key when prompted. As an alternative to --identity, you can "
            f"put the key in the {_VARIABLE} environment variable",
        )
    try:
        content = read_key_file(str(path))
    except OSError as problem:
        why = problem.strerror or str(problem)
        step = "correct the path or the file permissions"
        if path.is_relative_to("/dev/fd") or path.is_relative_to("/proc/self/fd"):
            step = (
                f"sudo closes the pipe created by `<(...)`; pass the key on standard input instead and use `{option} -`"
            )
        raise kind(
            "cannot read the key file",
            where=str(path),
            why=why,
            next_step=step,
        ) from problem
    step = f"{SAVE_AS_UTF_8}, or check that you specified the correct file"
    if b"\0" in content[:2]:  # UTF-16 without a byte-order mark can be valid UTF-8, so check for NUL bytes.
        raise kind("the key file is not UTF-8 text", where=str(path), next_step=step)
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError as problem:
        where = f"{path}:{undecodable_line(problem)}"
        raise kind("the key file is not UTF-8 text", where=where, next_step=step) from None
