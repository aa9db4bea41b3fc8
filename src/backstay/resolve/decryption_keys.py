"""Load the keys for values that are encrypted at rest from the files and KMS socket that the user specifies."""

import errno
from collections.abc import Sequence
from pathlib import Path

from backstay import errors
lazy from backstay.formats.go_yaml import yaml_text
lazy from backstay.kube.encryption import Decryption, plugin_at, read_configuration, read_local_keys
lazy from backstay.kube.encryption.decryption import JoinedDecryption
lazy from backstay.kube.encryption.talos import as_encryption_configuration
lazy from backstay.runtime.small_files import read_small

_CHECK_PATH = "check the path passed to --encryption-config or --kms-keys"


def decryption_of(
    configurations: Path | Sequence[Path] | None, kms_keys: Path | None = None, kms_socket: str = ""
) -> Decryption | None:
    """Return the providers from the given EncryptionConfiguration files, or None if no file is given.

    Raises `EncryptionConfigInvalid` or `Usage`.
    """
    files = (configurations,) if isinstance(configurations, Path) else configurations or ()
    if not files:
        if kms_keys is not None or kms_socket:
            raise errors.Usage(
                "--kms-keys and --kms-socket require --encryption-config",
                next_step="add --encryption-config FILE, specifying the file that kube-apiserver uses for "
                "--encryption-provider-config",
            )
        return None
    local = read_local_keys(read_text(kms_keys), str(kms_keys)) if kms_keys is not None else None
    socket = kms_socket
    if socket and "://" not in socket:
        socket = f"unix://{Path(socket).absolute()}"
    connect = (lambda endpoint, version: plugin_at(socket or endpoint, version)) if local is None or socket else None
    found = [
        read_configuration(as_encryption_configuration(read_text(file)), str(file), local=local, connect=connect)
        for file in files
    ]
    return found[0] if len(found) == 1 else JoinedDecryption(found)


def read_text(path: Path) -> str:
    """Return the text of a YAML file. Raises `SourceUnreadable`, `EncryptionConfigInvalid`."""
    try:
        return yaml_text(read_small(path))
    except OSError as problem:
        if problem.errno == errno.EFBIG:
            raise errors.EncryptionConfigInvalid(
                f"`{path}` is too large", where=str(path), why=problem.strerror or "", next_step=_CHECK_PATH
            ) from problem
        is_missing = isinstance(problem, FileNotFoundError)
        raise errors.SourceUnreadable(
            f"cannot read `{path}`",
            where=str(path),
            why=problem.strerror or "",
            next_step=_CHECK_PATH if is_missing else "",
        ) from problem
    except ValueError as problem:
        raise errors.EncryptionConfigInvalid(
            f"`{path}` is not a text file", where=str(path), why=str(problem)
        ) from problem
