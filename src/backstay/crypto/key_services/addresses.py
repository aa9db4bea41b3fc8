"""Parses recipient strings that refer to a key in a key management service."""

from backstay.crypto.key_slots import AGE

VAULT_TRANSIT = "vault-transit"
AWS_KMS = "aws-kms"
_PREFIXES = {"vault:": VAULT_TRANSIT, "aws-kms:": AWS_KMS}


def recipient_type(public: str) -> str:
    """Return a recipient's type based on its prefix, or `age` if it has no known prefix."""
    return next((kind for prefix, kind in _PREFIXES.items() if public.startswith(prefix)), AGE)


def address_of(public: str) -> str:
    """Return a recipient string without its service prefix."""
    return public.partition(":")[2]
