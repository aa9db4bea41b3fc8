"""Reads the tar archives of certificates and configuration that are stored next to plain-file backups in a local
directory.

The archives are unsigned, so a recovery does not install them. It takes only encryption keys from them, which can be
validated by decrypting the data.
"""

import glob
import io
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.backups.companions.paths import has_encryption_keys
from backstay.backups.plain.file_names import AGE, COMPANIONS, companions_name
from backstay.crypto.key_slots import AgeIdentity
from backstay.kube.encryption.talos import as_encryption_configuration
from backstay.runtime import file_status


def configurations_in(directory: Path, identities: Sequence[AgeIdentity]) -> Iterator[str]:
    """Yield the EncryptionConfigurations from the tar archives that one of `identities` can decrypt, newest first."""
    for path in sorted(file_status.glob(directory, f"*{COMPANIONS}{AGE}"), reverse=True):
        # Skip unreadable archives, since another archive may contain the same keys.
        with suppress(OSError, tarfile.TarError, errors.BackstayError):
            plain = next(filter(None, (identity.decrypt(path.read_bytes()) for identity in identities)), b"")
            with tarfile.open(fileobj=io.BytesIO(plain), mode="r:") as archive:
                files = filter(None, (archive.extractfile(one) for one in archive if one.isfile()))
                for content in (file.read() for file in files):
                    if has_encryption_keys("", content):
                        yield as_encryption_configuration(content.decode(errors="replace"))


def refuse_new_host(source: Path) -> None:
    """Raise `CompanionsMissing` if the backup or directory `source` has an unsigned archive of control-plane files. The
    error tells the operator how to install the archive manually.
    """
    found = (
        file_status.glob(source, f"*{COMPANIONS}*")
        if file_status.is_dir(source)
        else file_status.glob(source.parent, companions_name(glob.escape(source.name), "*"))
    )
    if (archive := max(found, default=None)) is not None:
        raise errors.CompanionsMissing(
            "this host does not have a control plane, and backstay can install one only from signed files stored in "
            "a repository",
            next_step=f"the certificates and manifests are in {archive}. Decrypt that tar file, check its contents "
            "and extract it to / as root, then rerun the command",
        )
