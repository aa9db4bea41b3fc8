"""The credentials that the administrator forwards to a remote host. Each host uses its own certificates and endpoints."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from backstay.resolve.connection_options import ConnectionSettings, resolve
from backstay.resolve.key_files import HeldKey
from backstay.telemetry.redaction import register_secret


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials that the administrator supplied with --user and --password. `identities` contains the private
    keys passed to `doctor` with --identity.
    """

    user: str | None = None
    password: str | None = field(default=None, repr=False)
    identities: tuple[str, ...] = field(default=(), repr=False)

    @property
    def held_identities(self) -> tuple[str, ...]:
        """The private keys in a form that can be used as --identity values. They are kept only in memory on the remote host."""
        return tuple(HeldKey.of(f"identity {number}", text) for number, text in enumerate(self.identities, start=1))

    def settings(self, environment: Mapping[str, str]) -> ConnectionSettings:
        """Return the connection settings for a host, combining its `environment` with this user name and password."""
        if self.password:
            register_secret(self.password)
        own = resolve({}, environment)
        return replace(own, user=self.user or own.user, password=self.password or own.password)
