"""The archives with certificates and configuration beside the plain backups in a directory of this host.

Nobody has signed them, so a recovery installs none. It takes only keys from them, which prove themselves by decrypting the data.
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
    """The EncryptionConfigurations in the archives that one of `identities` decrypts, the newest first."""
    for path in sorted(file_status.glob(directory, f"*{COMPANIONS}{AGE}"), reverse=True):
        with suppress(OSError, tarfile.TarError, errors.BackstayError):  # another archive may have the same keys
            plain = next(filter(None, (identity.decrypt(path.read_bytes()) for identity in identities)), b"")
            with tarfile.open(fileobj=io.BytesIO(plain), mode="r:") as archive:
                files = filter(None, (archive.extractfile(one) for one in archive if one.isfile()))
                for content in (file.read() for file in files):
                    if has_encryption_keys("", content):
                        yield as_encryption_configuration(content.decode(errors="replace"))


def refuse_new_host(source: Path) -> None:
    """Raise `CompanionsMissing` with the name of the archive, if the backup or folder `source` has one."""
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
