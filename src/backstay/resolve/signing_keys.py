"""Load signing keys for a host that does not have its own state directory, such as a pod."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from backstay import errors
from backstay.crypto.pasted_keys import SIGNING_KEY
from backstay.crypto.signatures import SigningKey, read_signing_keys
lazy from backstay.runtime.small_files import read_small

_KEY_VARIABLE = "BACKSTAY_SIGNING_KEY"


def signing_keys(files: Sequence[Path], environment: Mapping[str, str]) -> tuple[SigningKey, ...]:
    """Read the signing keys from `files`, one key per line, or from the environment. Each repository has its own key."""
    variable = environment.get(_KEY_VARIABLE, "")
    if not files and SIGNING_KEY in variable.upper():
        return read_signing_keys(variable, _KEY_VARIABLE)
    found: list[SigningKey] = []
    for path in files or ((Path(variable),) if variable else ()):
        try:
            found += read_signing_keys(read_small(path).decode("utf-8", "replace"), str(path))
        except OSError as problem:
            raise errors.SigningKeyInvalid(
                "cannot read the signing key",
                where=str(path),
                why=problem.strerror or str(problem),
                next_step="give the current user read access to the file, or specify a different file with "
                "--signing-key or BACKSTAY_SIGNING_KEY",
            ) from problem
    return tuple(found)
