"""Parses the text of a recipient that is a key of a service."""

from backstay.crypto.key_slots import AGE

VAULT_TRANSIT = "vault-transit"
AWS_KMS = "aws-kms"
_PREFIXES = {"vault:": VAULT_TRANSIT, "aws-kms:": AWS_KMS}


def recipient_type(public: str) -> str:
    """The type of a recipient, from the prefix of its text; `age` without a known prefix."""
    return next((kind for prefix, kind in _PREFIXES.items() if public.startswith(prefix)), AGE)


def address_of(public: str) -> str:
    """The text without the prefix of the service."""
    return public.partition(":")[2]
