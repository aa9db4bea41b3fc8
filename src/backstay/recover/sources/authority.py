"""The certificate authority that an API server publishes in etcd. Each installation has its own, so it identifies a cluster."""

import contextlib
import re
from collections.abc import Iterator

from cryptography import x509

AUTHORITY_FLAG = "client-ca-file"
"""The API server's flag for the CA of its clients. The API server publishes this CA in every cluster, under the key `PUBLISHED`."""
PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


def certificates_in(data: bytes) -> Iterator[x509.Certificate]:
    """The readable PEM certificates in a file or a value."""
    for pem in CERTIFICATE.findall(data):
        with contextlib.suppress(ValueError):
            yield x509.load_pem_x509_certificate(pem)
