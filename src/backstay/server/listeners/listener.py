"""The addresses of a server, with the services and certificates for each."""

from dataclasses import dataclass
from enum import Flag, auto
from pathlib import Path


class Serves(Flag):
    """The services of a listener. METRICS has metrics and health. HTTP has metrics, health, the JSON gateway and the version."""

    GRPC = auto()
    HTTP = auto()
    METRICS = auto()


EVERYTHING = Serves.GRPC | Serves.HTTP


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The certificate of a TLS listener, the rules for its clients' certificates, and the versions of TLS.

    Clients need a certificate if `requires_client_certificate` or `trusted_authority` is set. The certificate must have one of the
    `allowed_common_names` or `allowed_hostnames`, if there are any, and must not be in the list `revoked`. The versions are
    `TLS1.2`, `TLS1.3` or empty. `cipher_suites` has names from RFCs, and only affects TLS 1.2.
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
    """An address to listen on: host and port (0: any free port), or the path of a unix socket."""

    host: str = ""
    port: int = 0
    unix_path: str = ""
    tls: TlsFiles | None = None
    serves: Serves = EVERYTHING

    @property
    def where(self) -> str:
        """The address, for messages."""
        if self.unix_path:
            return f"unix:{self.unix_path}"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
