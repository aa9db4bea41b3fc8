"""Creates empty format 1 repositories in the same way as backstay 0.7.0. Other format 1 documents are covered by golden
test data.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.repository.description import Description, encode_description
from backstay.repository.trust.documents import Trust, encode_trust


def _description(description: Description, root: SigningKey) -> bytes:
    fields = read_document(encode_description(description, root), "description").fields
    return sign_document({**fields, "format": 1}, root)


def _trust(trust: Trust, repository: str, previous: str, root: SigningKey, *_: Any) -> bytes:
    fields = dict(read_document(encode_trust(trust, repository, previous, root), "trust").fields)
    del fields["features"]
    # A trust document (the signed list of trusted keys) can only be downgraded to format 1 if it does not assign roles.
    # Otherwise, it stays at format 2, without the `features` field.
    if not trust.has_roles:
        fields["format"] = 1
        for writer in fields["writers"]:
            del writer["only_backs_up"]
    return sign_document(fields, root)


@contextmanager
def creating_format_1() -> Iterator[None]:
    """Make this process write repository descriptions, and trust documents without roles, in format 1."""
    with (
        mock.patch("backstay.repository.repository.encode_description", _description),
        mock.patch("backstay.repository.repository.encode_trust", _trust),
        mock.patch("backstay.repository.trust.update.encode_trust", _trust),
    ):
        yield
