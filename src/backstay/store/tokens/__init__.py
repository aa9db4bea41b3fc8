"""Auth tokens that identify the user of a request. Simple tokens are stored in memory, and JWTs are verified by their
signature.

Import `jwt` only where it is needed, because loading its cryptography library accounts for a tenth of the server's
startup time.
"""

from backstay.store.tokens.passwords import PasswordHashes
from backstay.store.tokens.provider import NoTokens, TokenProvider
from backstay.store.tokens.simple import SimpleTokens

__all__ = ["NoTokens", "PasswordHashes", "SimpleTokens", "TokenProvider"]
