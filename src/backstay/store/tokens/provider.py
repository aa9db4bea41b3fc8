"""The engine's interface to the two kinds of tokens."""

from typing import Protocol

from backstay.store.apply.permissions import Login


class TokenProvider(Protocol):
    """One kind of token."""

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        """A new token. `index` is the present log index, which is part of a simple token. Raises `Refused`."""
        ...

    def identify(self, token: str, auth_revision: int) -> Login | None:
        """The user of a valid token; None for any other token. `auth_revision` is the current auth revision of the store."""
        ...

    def forget_user(self, username: str) -> None:
        """Invalidate the tokens of a user who was deleted, or whose password has changed."""
        ...

    def forget_all(self) -> None:
        """Invalidate all tokens, because access control was switched off."""
        ...


class NoTokens:
    """Issues no tokens, and accepts none."""

    def issue(self, username: str, auth_revision: int, index: int) -> str:
        return ""

    def identify(self, token: str, auth_revision: int) -> Login | None:
        return None

    def forget_user(self, username: str) -> None:
        pass

    def forget_all(self) -> None:
        pass
