"""Streaming decryption of the age and gpg files produced by the `recipients` module.

Memory use is independent of the file size. `gpg` uses the current user's keyring and never prompts for a passphrase.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from typing import Any, BinaryIO

from backstay import errors
from backstay.crypto.recipients import gpg_environment
from backstay.errors.suggest import ROUTINE, suggest
lazy from backstay.crypto.pyrage_import import pyrage

_CHUNK_BYTES = 1 << 20
_WITHOUT_KEY = ("no matching keys", "no secret key", "pinentry", "no passphrase")
"""Phrases in age and gpg error messages that indicate a missing key or passphrase."""


def open_age(source: BinaryIO, target: BinaryIO, identities: Sequence[Any], where: str) -> None:
    """Decrypt the age file `source` to `target`. Raise `DecryptionFailed` on failure; errors from writing to `target`
    are propagated.
    """
    if not identities:
        raise errors.DecryptionFailed(
            "the file is encrypted with age, but no identity (private key) was specified",
            where=where,
            next_step="specify the private key with --identity FILE or the BACKSTAY_IDENTITY environment variable",
        )
    noted = _ErrorKeeper(target)
    try:
        pyrage.decrypt_io(source, noted, list(identities))
    except (pyrage.DecryptError, OSError) as problem:  # Corruption after the header is reported as `OSError`.
        if noted.failure is not None:
            raise noted.failure from None
        raise errors.DecryptionFailed(
            "cannot decrypt the age-encrypted file", where=where, why=str(problem)
        ) from problem


def open_gpg(source: BinaryIO, target: BinaryIO, environment: Mapping[str, str], where: str) -> None:
    """Decrypt an OpenPGP file using the `gpg` binary. `source` must be a real file and is read from the beginning.

    Raise `GpgMissing` or `DecryptionFailed` on failure; errors from writing to `target` are propagated.
    """
    program = shutil.which("gpg", path=environment.get("PATH", ""))
    if program is None:
        raise errors.GpgMissing("the file is encrypted with gpg", where=where, why="the `gpg` binary was not found",
                                       next_step="install gnupg")  # fmt: skip
    command = [program, "--batch", "--no-tty", "--quiet", "--pinentry-mode", "error", "--decrypt", "--output", "-"]
    os.lseek(source.fileno(), 0, os.SEEK_SET)  # gpg reads from the file descriptor's current offset.
    with tempfile.TemporaryFile() as messages:
        process = subprocess.Popen(
            command, stdin=source, stdout=subprocess.PIPE, stderr=messages, env=gpg_environment(environment)
        )
        assert process.stdout is not None
        try:
            with process.stdout:
                while chunk := process.stdout.read(_CHUNK_BYTES):
                    target.write(chunk)
        except BaseException:
            process.kill()
            raise
        finally:
            status = process.wait()
        if status:
            messages.seek(0)
            why = messages.read(2000).decode(errors="replace").strip() or f"gpg exited with status {status}"
            raise errors.DecryptionFailed(
                "gpg cannot decrypt the file", where=where, why=why, next_step=_about_gpg(why, where)
            )


def lacks_key(problem: errors.BackstayError | None) -> bool:
    """Check whether decryption failed only because a key, passphrase or the `gpg` binary is missing. Any other failure
    may indicate corruption.
    """
    if isinstance(problem, errors.DecryptionFailed):
        return not problem.why or any(phrase in problem.why.lower() for phrase in _WITHOUT_KEY)
    return isinstance(problem, errors.GpgMissing)


def _about_gpg(message: str, file: str) -> str:
    """Return the suggested next step for a gpg error message, or an empty string if the error is not about a key."""
    if "No secret key" in message:
        return (
            "import the private key as the current user with `gpg --import KEY-FILE`; --identity only accepts age "
            "and SSH keys"
        )
    if "pinentry" in message.lower():
        return (
            f"gpg requires a passphrase; run `{suggest(ROUTINE, 'gpg --output plain.db --decrypt {}', file)}` and use "
            "plain.db instead"
        )
    return ""


class _ErrorKeeper:
    """A writer wrapper that saves the exception raised by the target. pyrage preserves only the message, but the caller
    needs to recognise errors such as a full disk.
    """

    def __init__(self, target: BinaryIO) -> None:
        self._target = target
        self.failure: BaseException | None = None

    def write(self, data: bytes, /) -> int:
        try:
            return self._target.write(data)
        except BaseException as failure:
            self.failure = failure
            raise

    def flush(self) -> None:
        self._target.flush()
