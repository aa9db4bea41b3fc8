"""Simple auth tokens, which consist of 16 random letters, a dot and the WAL index. They are stored in memory and do not
survive a restart.

A token expires `ttl_seconds` after it was last used. Unlike a JWT, it is not invalidated by a change in the auth
revision.
"""

import string
from random import Random

from backstay.runtime.clock import Clock
from backstay.store.apply.permissions import Login

DEFAULT_TTL_SECONDS = 300.0
_LETTERS = 16


class SimpleTokens:
    """A provider of simple auth tokens. `random` must be cryptographically secure, such as `random.SystemRandom`."""

    def __init__(self, clock: Clock, random: Random, *, ttl_seconds: float = DEFAULT_TTL_SECONDS) -> None:
        self._clock = clock
        self._random = random
        self._ttl = ttl_seconds
        self._owners: dict[str, tuple[str, float]] = {}

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        """Issue a new token for the user."""
        now = self._clock.monotonic()
        self._owners = {token: owner for token, owner in self._owners.items() if owner[1] > now}
        letters = "".join(self._random.choices(string.ascii_letters, k=_LETTERS))
        token = f"{letters}.{index}"
        self._owners[token] = (username, now + self._ttl)
        return token

    def identify(self, token: str, auth_revision: int) -> Login | None:
        """Return the user that a token belongs to and reset the token's TTL. Return None if the token is unknown or has
        expired.
        """
        owner = self._owners.get(token)
        now = self._clock.monotonic()
        if owner is None or owner[1] <= now:
            self._owners.pop(token, None)
            return None
        self._owners[token] = (owner[0], now + self._ttl)
        return Login(owner[0], auth_revision)

    def forget_user(self, username: str) -> None:
        """Invalidate the user's tokens."""
        self._owners = {token: owner for token, owner in self._owners.items() if owner[0] != username}

    def forget_all(self) -> None:
        """Invalidate all tokens."""
        self._owners.clear()
