"""Signs the repository metadata that hosts need, such as the list of authorised keys. Signing takes place on the
administrator's machine, so that the recovery kit is never sent to a host.
"""

import os
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from backstay.backups.create.init import InitOptions, planned_recipients
from backstay.backups.create.signing_keys import new_writer
from backstay.blobs.local import LocalStore
from backstay.crypto.recovery_kit import RecoveryKit
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.description import Encryption
from backstay.repository.repository import Founding, Repository, create, open_repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.update import put_trust


@contextmanager
def verified(documents: Mapping[str, bytes]) -> Iterator[Repository]:
    """Verify the signed repository metadata received from a host, and yield a temporary repository that contains it.
    Raises the same errors as `open_repository`.
    """
    with _temporary_store() as store:
        for name, content in documents.items():
            store.put(name, content)
        yield open_repository(store, ())


def sign_admission(
    documents: Mapping[str, bytes], key: str, label: str, root: SigningKey, now: datetime
) -> tuple[int, bytes]:
    """Sign a trust document that admits a host, and return its number and content.

    The document is built from verified documents, so a host can only add its own key.
    """
    with verified(documents) as repository:
        writer = new_writer(repository, key, label, may_number=True, is_maintainer=False)
        number = put_trust(repository, root, now=now, writers=(*repository.trust.writers, writer)).number
        return number, open_repository(repository.store, ()).root_documents[object_names.trust(number)]


def recipients_with_kit(readers: Sequence[TrustedRecipient], kit: RecoveryKit) -> tuple[TrustedRecipient, ...]:
    """Return the recipients (public keys) for a new repository: `readers` and the recovery kit's key.

    If the kit does not contain a decryption key, return only `readers`. One of those keys is then expected to be stored
    offline.
    """
    if not kit.identities:
        return tuple(readers)
    recipients, _ = planned_recipients(InitOptions("deploy", inherited=tuple(readers), kit=kit), os.urandom)
    return tuple(recipients)


def sign_repository(recipients: Sequence[TrustedRecipient], kit: RecoveryKit, now: datetime) -> Mapping[str, bytes]:
    """Return the signed documents for a new encrypted repository that does not trust any hosts yet."""
    founding = Founding(
        Encryption.SEALED, tuple(recipients), (), kit.root, single_writer=False, has_replaced_root=kit.is_replacement
    )
    with _temporary_store() as store:
        return create(store, founding, now=now, entropy=os.urandom).root_documents


@contextmanager
def _temporary_store() -> Iterator[LocalStore]:
    with tempfile.TemporaryDirectory() as directory:
        yield LocalStore(Path(directory))
