"""The user of etcd's own authentication, on its way to a host. Each host has its own certificates and endpoints."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from backstay.resolve.connection_options import ConnectionSettings, resolve
from backstay.telemetry.redaction import register_secret


@dataclass(frozen=True, slots=True)
class Login:
    """What the administrator has given with --user and --password."""

    user: str | None = None
    password: str | None = field(default=None, repr=False)

    def settings(self, environment: Mapping[str, str]) -> ConnectionSettings:
        """The settings on the host that has this `environment`."""
        if self.password:
            register_secret(self.password)
        own = resolve({}, environment)
        return replace(own, user=self.user or own.user, password=self.password or own.password)
