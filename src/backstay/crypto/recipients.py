"""Parses recipients and encrypts files to them in streaming mode, using age or the `gpg` binary.

    age1...                          an age X25519 key
    ssh-ed25519 AAAA... [comment]    an SSH key, which age also supports (as well as ssh-rsa)
    anything else                    a key in the gpg keyring: a fingerprint, key ID or email address

Memory use is independent of the file size. Recipients are validated when they are parsed, before anything is written. A
name that matches several usable keys in the keyring is rejected, because the owner of the wrong key could read all of
the cluster's Secrets.
"""

import contextlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Protocol

from backstay import errors
from backstay.errors.suggest import ROUTINE, suggest
lazy from backstay.crypto.pyrage_import import pyrage
lazy from backstay.runtime.child_processes import environment_for

_CHUNK_BYTES = 1 << 20
_AGE = re.compile(r"age1[a-z0-9]*|AGE1[A-Z0-9]*")
_SSH = ("ssh-ed25519", "ssh-rsa")
_GPG_SECONDS = 60.0


class Readable(Protocol):
    """An input stream for encryption, which is read until EOF."""

    def read(self, size: int = -1, /) -> bytes: ...


class Recipients(Protocol):
    """A set of recipients that use the same encryption format."""

    @property
    def suffix(self) -> str:
        """The file name extension for this format."""
        ...

    @property
    def labels(self) -> tuple[str, ...]:
        """The recipients as strings, for recording with a backup."""
        ...

    def encrypt(self, source: Readable, target: BinaryIO) -> None:
        """Encrypt `source` to `target`, which must be a real file.

        Raise `EncryptionFailed` on failure. Errors from `source` and `target`, such as an `OSError` for a full disk,
        are propagated.
        """
        ...


def read_recipients(texts: Sequence[str], environment: Mapping[str, str]) -> Recipients | None:
    """Parse the recipients in `texts`, or return None if `texts` is empty. `environment` provides the PATH and settings
    for `gpg`.

    Raise `RecipientInvalid` for an unusable recipient, `GpgMissing` if `gpg` is needed but not installed, and `Usage`
    if age and gpg recipients are mixed.
    """
    if not texts:
        return None
    texts = [text.strip() for text in texts]
    for_age = [text for text in texts if is_for_age(text)]
    if for_age and len(for_age) < len(texts):
        other = next(text for text in texts if text not in for_age)
        if other.endswith((".pub", ".txt", ".key")) or "/" in other:
            raise errors.RecipientInvalid(
                f"the file `{other}` does not exist",
                where=other,
                next_step="correct the path to the public key file",
            )
        raise errors.Usage(
            "cannot encrypt one file with both age and gpg",
            why=f"`{_short(for_age[0])}` is an age recipient, but `{_short(other)}` is not",
            next_step="specify either only age recipients or only gpg recipients",
        )
    if for_age:
        return AgeRecipients(tuple(texts), tuple(_age_recipient(text) for text in texts))
    return _gpg_recipients(texts, environment)


def is_for_age(text: str) -> bool:
    """Check whether `text` looks like an age, ssh-ed25519 or ssh-rsa key rather than a gpg name."""
    return _AGE.match(text) is not None or text.startswith(_SSH)


@dataclass(frozen=True, slots=True)
class AgeRecipients:
    """Recipients for age encryption: age keys and SSH keys."""

    texts: tuple[str, ...]
    keys: tuple[Any, ...] = field(repr=False)  # pyrage has no type annotations.

    suffix = ".age"

    @property
    def labels(self) -> tuple[str, ...]:
        return self.texts

    def encrypt(self, source: Readable, target: BinaryIO) -> None:
        noted = _ErrorKeeper(source, target)
        try:
            pyrage.encrypt_io(noted, noted, list(self.keys))
        except pyrage.EncryptError as problem:
            if noted.failure is not None:
                raise noted.failure from None
            raise errors.EncryptionFailed("cannot encrypt with age", why=str(problem)) from problem

    def encrypt_bytes(self, content: bytes) -> bytes:
        """Encrypt a small amount of data in memory to the age format. Raise `EncryptionFailed` on failure."""
        try:
            return bytes(pyrage.encrypt(content, list(self.keys)))
        except pyrage.EncryptError as problem:
            raise errors.EncryptionFailed("cannot encrypt with age", why=str(problem)) from problem


class _ErrorKeeper:
    """A stream wrapper that saves the exception raised by the source or target.

    pyrage preserves only the error message, but the caller needs the original exception, for example to recognise a
    full disk.
    """

    def __init__(self, source: Readable, target: BinaryIO) -> None:
        self._source, self._target = source, target
        self.failure: BaseException | None = None

    def read(self, size: int = -1, /) -> bytes:
        try:
            return self._source.read(size)
        except BaseException as failure:
            self.failure = failure
            raise

    def write(self, data: bytes, /) -> int:
        try:
            return self._target.write(data)
        except BaseException as failure:
            self.failure = failure
            raise

    def flush(self) -> None:
        self._target.flush()


@dataclass(frozen=True, slots=True)
class GpgRecipients:
    """Recipients in the gpg keyring, identified by their fingerprints."""

    program: str
    fingerprints: tuple[str, ...]
    environment: Mapping[str, str] = field(repr=False)

    suffix = ".gpg"

    @property
    def labels(self) -> tuple[str, ...]:
        return self.fingerprints

    def encrypt(self, source: Readable, target: BinaryIO) -> None:
        # Trust the key because the user specified it explicitly. root's keyring usually has no trust settings.
        command = [self.program, "--batch", "--no-tty", "--quiet", "--trust-model", "always", "--compress-algo", "none"]
        for fingerprint in self.fingerprints:
            command += ["--recipient", fingerprint]
        with tempfile.TemporaryFile() as messages, ThreadPoolExecutor(1, "backstay-gpg") as thread:
            process = subprocess.Popen(
                [*command, "--encrypt", "--output", "-"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=messages, env=dict(self.environment),
            )  # fmt: skip
            assert process.stdin is not None
            copying = thread.submit(_copy_output, process, target)
            try:
                with contextlib.suppress(BrokenPipeError):  # gpg's own error message is raised below.
                    while chunk := source.read(_CHUNK_BYTES):
                        process.stdin.write(chunk)
                    process.stdin.close()
            except BaseException:
                process.kill()
                raise
            finally:
                with contextlib.suppress(BrokenPipeError):
                    process.stdin.close()
                status = process.wait()
            copying.result()
            if status:
                messages.seek(0)
                why = messages.read(2000).decode(errors="replace").strip() or f"gpg exited with status {status}"
                raise errors.EncryptionFailed("cannot encrypt with gpg", where=self.program, why=why)


def _copy_output(process: subprocess.Popen[bytes], target: BinaryIO) -> None:
    """Copy gpg's output to `target`. If the copy fails, the pipe is closed, which terminates gpg.

    gpg does not write to `target` directly because that would bypass the disk space checks.
    """
    assert process.stdout is not None
    with process.stdout as output:
        shutil.copyfileobj(output, target, _CHUNK_BYTES)


def _age_recipient(text: str) -> Any:
    kind = pyrage.ssh if text.startswith(_SSH) else pyrage.x25519
    try:
        return kind.Recipient.from_str(text)
    except pyrage.RecipientError as problem:
        raise _invalid(text, str(problem)) from problem


def gpg_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for running gpg, with the settings for its keyring and agent and with English messages."""
    return environment_for("GNUPGHOME", "GPG_*", environment=environment) | {"LC_ALL": "C"}


def _gpg_recipients(texts: Sequence[str], environment: Mapping[str, str]) -> GpgRecipients:
    program = shutil.which("gpg", path=environment.get("PATH", ""))
    if program is None:
        raise errors.GpgMissing(f"cannot encrypt to `{_short(texts[0])}`", why="the `gpg` binary was not found")
    spoken = gpg_environment(environment)
    return GpgRecipients(program, tuple(_fingerprint(program, text, spoken) for text in texts), spoken)


def _fingerprint(program: str, text: str, environment: Mapping[str, str]) -> str:
    """Return the fingerprint of the single usable gpg key that matches `text`."""
    command = [program, "--batch", "--no-tty", "--with-colons", "--fixed-list-mode", "--list-keys", "--", text]
    try:
        answer = subprocess.run(
            command,
            env=dict(environment),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_GPG_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as problem:
        raise errors.EncryptionFailed("cannot run gpg", where=program, why=str(problem)) from problem
    lines = [line.split(":") for line in answer.stdout.decode(errors="replace").splitlines()]
    keys: list[tuple[str, str]] = []  # (capabilities, fingerprint)
    for number, line in enumerate(lines):
        if line[0] == "pub" and len(line) > 11:
            fingerprint = next((fields[9] for fields in lines[number:] if fields[0] == "fpr" and len(fields) > 9), "")
            keys.append((line[11], fingerprint))
    if not keys:
        why = answer.stderr.decode(errors="replace").strip().splitlines()
        keyring = environment.get("GNUPGHOME") or f"{environment.get('HOME', '~')}/.gnupg"
        copy = suggest(ROUTINE, "gpg --export {} | sudo gpg --import", _short(text))
        raise errors.RecipientInvalid(
            f"cannot encrypt to `{_short(text)}`",
            why=f"it is not an age or SSH public key and was not found in the gpg keyring {keyring}"
            + (f" ({why[-1]})" if why else ""),
            next_step="check the name with `gpg --list-keys`. Under sudo, gpg uses root's keyring; copy your key "
            f"there with `{copy}`",
        )
    usable = [fingerprint for abilities, fingerprint in keys if "E" in abilities and "D" not in abilities]
    if not usable:
        raise _invalid(text, "the key is expired, revoked or disabled, or cannot be used for encryption")
    if len(usable) > 1:
        raise _invalid(text, f"it matches {len(usable)} keys: {', '.join(usable)}")
    return usable[0]


def _invalid(text: str, why: str) -> errors.BackstayError:
    return errors.RecipientInvalid(f"cannot encrypt to `{_short(text)}`", why=why)


def _short(text: str) -> str:
    """Shorten a recipient for display, masking it if it is an age private key that was given by mistake."""
    if text.upper().startswith("AGE-SECRET-KEY"):
        return "AGE-SECRET-KEY-..."
    return text if len(text) <= 60 else f"{text[:57]}..."
