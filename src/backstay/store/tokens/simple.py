"""Simple tokens: sixteen random letters, a dot, and the log index. They are kept in memory, and lost after a restart.

A token expires `ttl_seconds` after its last use. It stays valid when users or roles change.
"""

import string
from random import Random

from backstay.runtime.clock import Clock
from backstay.store.apply.permissions import Login

DEFAULT_TTL_SECONDS = 300.0
_LETTERS = 16


class SimpleTokens:
    """The simple tokens in use. `random` must be one that nobody can predict (`random.SystemRandom`)."""

    def __init__(self, clock: Clock, random: Random, *, ttl_seconds: float = DEFAULT_TTL_SECONDS) -> None:
        self._clock = clock
        self._random = random
        self._ttl = ttl_seconds
        self._owners: dict[str, tuple[str, float]] = {}

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        """A new token of the user."""
        now = self._clock.monotonic()
        self._owners = {token: owner for token, owner in self._owners.items() if owner[1] > now}
        letters = "".join(self._random.choices(string.ascii_letters, k=_LETTERS))
        token = f"{letters}.{index}"
        self._owners[token] = (username, now + self._ttl)
        return token

    def identify(self, token: str, auth_revision: int) -> Login | None:
        """The user of a token. Each use extends its life."""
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
