"""Encrypts files in the formats of age and OpenPGP, seals the objects of repositories, and signs their documents.

The package works with bytes and keys only.
"""

lazy from backstay.crypto.recipients import Recipients, is_for_age, read_recipients

__all__ = ["Recipients", "is_for_age", "read_recipients"]
