"""Tokens identify the user of a request. Simple tokens are kept in memory; signed tokens (JWT) are verified by their signature.

Import `jwt` only where it is needed: loading its cryptography takes a tenth of a server's start time.
"""

from backstay.store.tokens.passwords import PasswordHashes
from backstay.store.tokens.provider import NoTokens, TokenProvider
from backstay.store.tokens.simple import SimpleTokens

__all__ = ["NoTokens", "PasswordHashes", "SimpleTokens", "TokenProvider"]
