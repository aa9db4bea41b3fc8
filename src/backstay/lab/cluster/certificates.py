"""The certificates of a lab's server, in kubeadm's layout: creates them, renews them with other dates, and reads them.

The code of `backstay pki init` makes etcd's certificates. The API server's certificate has another authority, as on a real cluster.
"""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509

from backstay.cluster.certificates import PkiOptions, generate, make_plan, write_certificates
from backstay.cluster.certificates.generate import Algorithm, Issuer, PrivateKey, Validity
from backstay.cluster.certificates.layout import AUTHORITY, HEALTHCHECK, KINDS, LOOPBACK_HOSTS, CertificateKind
from backstay.durable import LocalDisk

CLUSTER_AUTHORITY = CertificateKind(
    "ca", "ca", "signs the API server's certificate", common_name="kubernetes", is_authority=True
)
SERVING = CertificateKind(
    "apiserver", "apiserver", "served by kube-apiserver", common_name="kube-apiserver", for_servers=True
)
ISSUED: dict[CertificateKind, CertificateKind] = {
    SERVING: CLUSTER_AUTHORITY,
    **{kind: AUTHORITY for kind in KINDS if not kind.is_authority},
}
"""Each certificate that can expire, and the authority that issues it."""
YEAR = timedelta(days=365)


def make_certificates(directory: Path) -> None:
    """Create all files of kubeadm's pki/ that etcd and the API server use."""
    now = datetime.now(UTC)
    write_certificates(make_plan(PkiOptions(directory), now), LocalDisk(), os.urandom)
    validity = Validity(now - generate.BACKDATED, now + 10 * YEAR)
    key = generate.new_key(Algorithm.ECDSA_P256)
    certificate = generate.issue(CLUSTER_AUTHORITY, key, (), validity, None, os.urandom)
    _write(CLUSTER_AUTHORITY, directory, certificate, key)
    renew(SERVING, directory, new_key=True)


def renew(
    kind: CertificateKind,
    directory: Path,
    *,
    begin: datetime | None = None,
    end: datetime | None = None,
    new_key: bool = False,
) -> None:
    """Issue one certificate again, with the authority in `directory`. Raises `OSError` and `ValueError` if files are missing."""
    now = datetime.now(UTC)
    issuer = read_pair(ISSUED[kind], directory)
    key = generate.new_key(Algorithm.ECDSA_P256) if new_key else read_pair(kind, directory).key
    hosts = tuple(LOOPBACK_HOSTS) if kind.for_servers else ()
    validity = Validity(begin or now - generate.BACKDATED, end or now + YEAR)
    _write(kind, directory, generate.issue(kind, key, hosts, validity, issuer, os.urandom), key)


def make_judges_key(directory: Path, target: Path) -> None:
    """Give the judge a client certificate of its own, so that it works even if the learner's certificates are gone."""
    target.mkdir(mode=0o700, exist_ok=True)
    issuer = read_pair(AUTHORITY, directory)
    key, now = generate.new_key(Algorithm.ECDSA_P256), datetime.now(UTC)
    validity = Validity(now - generate.BACKDATED, now + YEAR)
    (target / "ca.crt").write_bytes(generate.certificate_pem(issuer.certificate))
    (target / "judge.crt").write_bytes(
        generate.certificate_pem(generate.issue(HEALTHCHECK, key, (), validity, issuer, os.urandom))
    )
    (target / "judge.key").write_bytes(generate.key_pem(key))
    (target / "judge.key").chmod(0o600)


def read_pair(kind: CertificateKind, directory: Path) -> Issuer:
    """A certificate and its key. Raises `OSError` and `ValueError`."""
    certificate = x509.load_pem_x509_certificate(kind.certificate_in(directory).read_bytes())
    return Issuer(certificate, generate.read_key(kind.key_in(directory).read_bytes()))


def _write(kind: CertificateKind, directory: Path, certificate: x509.Certificate, key: PrivateKey) -> None:
    for path, content, mode in (
        (kind.key_in(directory), generate.key_pem(key), 0o600),
        (kind.certificate_in(directory), generate.certificate_pem(certificate), 0o644),
    ):
        partial = path.with_name(f".{path.name}.new")
        partial.write_bytes(content)
        partial.chmod(mode)
        partial.replace(path)
