"""Cryptography for backstay: age and OpenPGP file encryption, encryption of repository objects, and signing of
repository documents.

This package operates only on bytes and keys.
"""

lazy from backstay.crypto.recipients import Recipients, is_for_age, read_recipients

__all__ = ["Recipients", "is_for_age", "read_recipients"]
