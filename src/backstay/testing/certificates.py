"""Generates TLS certificates for tests: a CA, a server certificate for the local host and a client certificate."""

import os
from dataclasses import dataclass
from pathlib import Path

from backstay.runtime.clock import SystemClock
lazy from backstay.cluster.certificates import PkiOptions, make_plan, write_certificates
lazy from backstay.cluster.certificates.layout import AUTHORITY, HEALTHCHECK, SERVER
lazy from backstay.durable import LocalDisk


@dataclass(frozen=True, slots=True)
class Certificates:
    """The paths of the generated PEM files. `certificate` and `key` belong to the client."""

    authority: Path
    certificate: Path
    key: Path
    server_certificate: Path
    server_key: Path

    @classmethod
    def make(cls, directory: Path) -> Certificates:
        """Create the certificates in `directory`, or reuse them if they already exist."""
        plan = make_plan(PkiOptions(directory), SystemClock().now())
        write_certificates(plan, LocalDisk(), os.urandom)
        return cls(
            AUTHORITY.certificate_in(directory),
            HEALTHCHECK.certificate_in(directory),
            HEALTHCHECK.key_in(directory),
            SERVER.certificate_in(directory),
            SERVER.key_in(directory),
        )

    @property
    def flags(self) -> dict[str, str]:
        """The server flags that enable TLS with these certificates and require client certificates."""
        return {
            "cert-file": str(self.server_certificate),
            "key-file": str(self.server_key),
            "trusted-ca-file": str(self.authority),
            "client-cert-auth": "true",
        }
