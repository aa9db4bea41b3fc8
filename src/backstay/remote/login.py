"""The credentials that an administrator passes on to a host. Each host has its own certificates and endpoints."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from backstay.resolve.connection_options import ConnectionSettings, resolve
from backstay.resolve.key_files import HeldKey
from backstay.telemetry.redaction import register_secret


@dataclass(frozen=True, slots=True)
class Login:
    """What the administrator has given with --user and --password. `identities` are the texts of --identity for `doctor`."""

    user: str | None = None
    password: str | None = field(default=None, repr=False)
    identities: tuple[str, ...] = field(default=(), repr=False)

    @property
    def held_identities(self) -> tuple[str, ...]:
        """The `identities` as values of --identity. They stay in memory on the host."""
        return tuple(HeldKey.of(f"identity {number}", text) for number, text in enumerate(self.identities, start=1))

    def settings(self, environment: Mapping[str, str]) -> ConnectionSettings:
        """The settings on the host that has this `environment`."""
        if self.password:
            register_secret(self.password)
        own = resolve({}, environment)
        return replace(own, user=self.user or own.user, password=self.password or own.password)
