"""JSON Web Tokens (JWT) for authentication. A token has the form header.claims.signature, each part in base64url, and
is not stored by the server.

    claims   {"username": "alice", "revision": 17, "exp": 1764000000}

The `revision` claim is the auth revision at which the token was issued, so clients need a new token after any change to
users or roles. Tokens are signed and verified with PyJWT. Only the configured signing method is accepted, regardless of
the token's header.
"""

import json
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from jwt import InvalidKeyError, Key, PyJWS, PyJWTError
from jwt.algorithms import HMACAlgorithm

from backstay.runtime.clock import Clock
from backstay.store import request_errors
from backstay.store.apply.permissions import Login
from backstay.store.request_errors import Refused

DEFAULT_TTL_SECONDS = 300.0

METHODS = (*(family + size for family in ("HS", "RS", "PS", "ES") for size in ("256", "384", "512")), "EdDSA")
_DIGESTS = {"HS256": HMACAlgorithm.SHA256, "HS384": HMACAlgorithm.SHA384, "HS512": HMACAlgorithm.SHA512}


class _AnySecret(HMACAlgorithm):
    """An HMAC algorithm that accepts secrets of any length, as etcd does. By default, PyJWT warns about short secrets."""

    def check_key_length(self, key: bytes) -> str | None:
        return None


class SignedTokens:
    """A JWT token provider for a single signing method. Raises `ValueError` if the method is unknown or the keys do not
    match it.

    The HS methods take the raw shared secret. The others take PEM-encoded keys and need `private_key` to issue tokens.
    As in etcd, `public_key` may be a certificate.
    """

    def __init__(
        self,
        clock: Clock,
        method: str,
        *,
        private_key: bytes | None = None,
        public_key: bytes | None = None,
        ttl_seconds: float = DEFAULT_TTL_SECONDS,
    ) -> None:
        if method not in METHODS:
            raise ValueError(f"unknown signing method `{method}`: use one of {', '.join(METHODS)}")
        self._clock = clock
        self._method = method
        self._tokens = PyJWS(algorithms=[method])
        self._ttl = ttl_seconds
        self._private: Key | None = None
        if private_key is None and public_key is None:
            raise ValueError("jwt requires a key; add `priv-key=FILE` or `pub-key=FILE` to --auth-token")
        try:
            if method in _DIGESTS:
                self._tokens.unregister_algorithm(method)
                self._tokens.register_algorithm(method, _AnySecret(_DIGESTS[method]))
                self._public = Key.from_secret(private_key or public_key or b"", method, jws=self._tokens)
                self._private = self._public
            else:
                private: Any = None if private_key is None else _private_key(private_key)
                public = private.public_key() if public_key is None else _public_key(public_key)
                self._public = Key.load(public, method)
                self._private = None if private is None else Key.load(private, method)
        except InvalidKeyError as problem:
            raise ValueError(f"the key cannot be used with signing method `{method}`") from problem

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        """Issue a signed token for the user. Raises `Refused` if no signing key is configured."""
        if self._private is None:
            raise Refused(request_errors.INVALID_TOKEN)
        expiry = int(self._clock.now().timestamp() + self._ttl)
        claims = {"exp": expiry, "revision": auth_revision, "username": username}
        return self._tokens.encode(json.dumps(claims, separators=(",", ":")).encode(), self._private, self._method)

    def identify(self, token: str, auth_revision: int) -> Login | None:
        """Return the token's user and the auth revision at which it was issued, or None if the token is invalid or has expired."""
        try:
            claims = json.loads(self._tokens.decode(token, self._public, algorithms=[self._method]))
            if not float(claims["exp"]) > self._clock.now().timestamp():
                return None
            username, revision = claims["username"], int(claims["revision"])
        except PyJWTError, ValueError, TypeError, KeyError, OverflowError, RecursionError:
            return None
        return Login(username, revision) if isinstance(username, str) else None

    def forget_user(self, username: str) -> None:
        """Do nothing. The increase in the auth revision makes the user's JWTs invalid for key-value requests."""

    def forget_all(self) -> None:
        """Do nothing. The increase in the auth revision makes all existing JWTs invalid for key-value requests."""


def _private_key(pem: bytes) -> Any:
    try:
        return serialization.load_pem_private_key(pem, None)
    except TypeError as problem:  # The private key is encrypted with a password.
        raise ValueError(str(problem)) from problem


def _public_key(pem: bytes) -> Any:
    if b"-----BEGIN CERTIFICATE-----" in pem:
        return x509.load_pem_x509_certificate(pem).public_key()
    return serialization.load_pem_public_key(pem)
