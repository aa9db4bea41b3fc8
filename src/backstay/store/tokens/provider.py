"""Defines the interface through which the engine uses simple tokens and JWTs."""

from typing import Protocol

from backstay.store.apply.permissions import Login


class TokenProvider(Protocol):
    """Issues and validates auth tokens of one type."""

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        """Issue a new token. `index` is the current WAL index, which simple tokens include. May raise `Refused` if no
        token can be issued.
        """
        ...

    def identify(self, token: str, auth_revision: int) -> Login | None:
        """Return the user that a token belongs to, or None if the token is invalid. `auth_revision` is the server's
        current auth revision.
        """
        ...

    def forget_user(self, username: str) -> None:
        """Invalidate the tokens of a user who has been deleted or whose password has changed."""
        ...

    def forget_all(self) -> None:
        """Invalidate all tokens. This is called when authentication is disabled."""
        ...


class NoTokens:
    """A token provider that neither issues nor accepts tokens."""

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        return ""

    def identify(self, token: str, auth_revision: int) -> Login | None:
        return None

    def forget_user(self, username: str) -> None:
        pass

    def forget_all(self) -> None:
        pass
