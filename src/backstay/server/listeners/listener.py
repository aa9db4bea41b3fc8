"""Listener definitions: each listen address with its services and TLS settings."""

from dataclasses import dataclass
from enum import Flag, auto
from pathlib import Path


class Serves(Flag):
    """The services offered by a listener. `METRICS` serves metrics and health checks, and `HTTP` additionally serves
    the JSON gateway and the version endpoint.
    """

    GRPC = auto()
    HTTP = auto()
    METRICS = auto()


EVERYTHING = Serves.GRPC | Serves.HTTP


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The TLS settings of a listener: its certificate, client certificate rules and protocol versions.

    Clients must present a certificate if `requires_client_certificate` or `trusted_authority` is set. The certificate
    must match `allowed_common_names` or `allowed_hostnames`, if configured, and must not appear in the revocation list
    `revoked`. Versions are `TLS1.2`, `TLS1.3` or empty. `cipher_suites` uses the RFC names and applies only to TLS 1.2.
    """

    certificate: Path
    key: Path
    trusted_authority: Path | None = None
    requires_client_certificate: bool = False
    allowed_common_names: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    revoked: Path | None = None
    minimum_version: str = ""
    maximum_version: str = ""
    cipher_suites: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Listener:
    """A listen address: either a host and port (0 for any free port) or the path of a Unix socket."""

    host: str = ""
    port: int = 0
    unix_path: str = ""
    tls: TlsFiles | None = None
    serves: Serves = EVERYTHING

    @property
    def where(self) -> str:
        """The address, formatted for log and error messages."""
        if self.unix_path:
            return f"unix:{self.unix_path}"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
