"""Reads the certificate authority (CA) that the API server publishes in etcd. Each installation has its own CA, so the
CA identifies a cluster.
"""

import contextlib
import re
from collections.abc import Iterator

from cryptography import x509

AUTHORITY_FLAG = "client-ca-file"
"""The API server flag that specifies the client CA. The API server publishes this CA in etcd under the key `PUBLISHED`."""
PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


def certificates_in(data: bytes) -> Iterator[x509.Certificate]:
    """Yield the PEM certificates in `data`, skipping any that cannot be parsed."""
    for pem in CERTIFICATE.findall(data):
        with contextlib.suppress(ValueError):
            yield x509.load_pem_x509_certificate(pem)
