"""Every way to be refused by a real etcd: certificates, schemes, passwords, roles. One error, one next step, one status."""

import datetime
import hashlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from backstay import errors
from backstay.cli.app import run
from backstay.errors import BackstayError, ErrorKind
from backstay.etcd import Client, ConnectionOptions, Credentials
from backstay.etcd.messages.results import Permission, PermissionType
from tests.support.etcd.etcd_process import EtcdProcess, StartEtcd, Tls
from tests.support.harness import peers
from tests.support.harness.peers import Peer


@dataclass(frozen=True)
class Files:
    """The PEM files of two authorities: `own` signed the server, `other` nobody that the server knows."""

    place: Path

    def __getattr__(self, name: str) -> str:
        return str(self.place / f"{name}.pem")


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    place = tmp_path_factory.mktemp("certificates")
    own, other = trustme.CA(), trustme.CA()
    yesterday = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    own.cert_pem.write_to_path(str(place / "ca.pem"))
    own.private_key_pem.write_to_path(str(place / "ca_key.pem"))
    other.cert_pem.write_to_path(str(place / "other_ca.pem"))
    issued = {
        "server": own.issue_cert("127.0.0.1", "localhost"),
        "misnamed": own.issue_cert("etcd.invalid"),
        "client": own.issue_cert("client.invalid", common_name="root"),
        "expired": own.issue_cert("client.invalid", not_after=yesterday),
        "stranger": other.issue_cert("client.invalid"),
    }
    for name, certificate in issued.items():
        (place / f"{name}.pem").write_bytes(b"".join(pem.bytes() for pem in certificate.cert_chain_pems))
        certificate.private_key_pem.write_to_path(str(place / f"{name}_key.pem"))
    (place / "empty.pem").write_text("")
    (place / "text.pem").write_text("this is no certificate\n")
    return Files(place)


@pytest.fixture(scope="module")
def mutual(files: Files, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """A server of the newest release that demands a client certificate."""
    tls = Tls(*(Path(each) for each in (files.ca, files.server, files.server_key, files.client, files.client_key)))
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("mutual") / "etcd", tls=tls) as process:
        yield process


@pytest.fixture(scope="module")
def plain(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """A server of the newest release without TLS."""
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("plain") / "etcd") as process:
        yield process


def identity(files: Files, name: str = "client", *, cacert: str | None = None) -> Credentials:
    return Credentials(
        cacert=files.ca if cacert is None else cacert, cert=getattr(files, name), key=getattr(files, f"{name}_key")
    )


def test_the_right_certificates_are_let_in(mutual: EtcdProcess, files: Files) -> None:
    with Client(ConnectionOptions.of([mutual.endpoint], identity(files))) as client:
        assert client.maintenance.status().version == mutual.peer.version
    # Without a scheme, certificates mean TLS, as in etcdctl.
    with Client(ConnectionOptions.of([mutual.address], identity(files))) as client:
        assert client.kv.put(b"a", b"1").header.revision > 1


def test_an_unverified_server_is_let_through_when_asked_for(mutual: EtcdProcess, files: Files) -> None:
    with pytest.raises(BackstayError):
        refused_call(mutual.endpoint, identity(files, cacert=files.other_ca))
    trusting = Credentials(cert=files.client, key=files.client_key, insecure_skip_tls_verify=True)
    with Client(ConnectionOptions.of([mutual.endpoint], trusting)) as client:
        assert client.maintenance.status().version == mutual.peer.version


KEYS = {
    "ed25519": ed25519.Ed25519PrivateKey.generate,
    "p256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "p384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "p521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "rsa1024": lambda: rsa.generate_private_key(65537, 1024),
    "rsa4096": lambda: rsa.generate_private_key(65537, 4096),
}


@pytest.mark.parametrize("kind", KEYS)
def test_every_key_that_etcdctl_takes_is_taken(kind: str, mutual: EtcdProcess, files: Files, tmp_path: Path) -> None:
    """Some TLS libraries, such as gRPC's, refuse Ed25519 and P-521."""
    key = KEYS[kind]()
    (tmp_path / "key.pem").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    (tmp_path / "client.pem").write_bytes(issued_by(files, key.public_key()))
    credentials = Credentials(files.ca, str(tmp_path / "client.pem"), str(tmp_path / "key.pem"))
    with Client(ConnectionOptions.of([mutual.endpoint], credentials)) as client:
        client.kv.put(b"large", b"x" * 1_000_000)
        with client.maintenance.snapshot() as stream:
            chunks = list(stream)
    content = b"".join(each.blob for each in chunks[:-1])
    assert hashlib.sha256(content).digest() == chunks[-1].blob


def issued_by(files: Files, key: CertificatePublicKeyTypes) -> bytes:
    """A client certificate for `key`, signed by the authority that the server trusts."""
    authority = x509.load_pem_x509_certificate(Path(files.ca).read_bytes())
    signer = load_pem_private_key(Path(files.ca_key).read_bytes(), None)
    assert isinstance(signer, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)
    builder = x509.CertificateBuilder(authority.subject, x509.Name([]), key, x509.random_serial_number())
    builder = builder.not_valid_before(authority.not_valid_before_utc).not_valid_after(authority.not_valid_after_utc)
    alternative = x509.SubjectAlternativeName([x509.DNSName("client.invalid")])
    return builder.add_extension(alternative, critical=True).sign(signer, SHA256()).public_bytes(Encoding.PEM)


SPELLINGS: dict[str, Callable[[bytes], bytes]] = {
    "text around it": lambda pem: b"Bag Attributes\n  friendlyName: etcd\n" + pem + b"end\n",
    "byte-order mark": lambda pem: b"\xef\xbb\xbf" + pem,
    "a comment in Latin-1": lambda pem: b"M\xfcller\n" + pem,
    "windows": lambda pem: pem.replace(b"\n", b"\r\n"),
    "no last newline": bytes.strip,
}


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_files_are_read_as_people_save_them(spelling: str, mutual: EtcdProcess, files: Files, tmp_path: Path) -> None:
    """Certificate and key are in one file, as HAProxy wants them."""
    both = Path(files.client).read_bytes() + Path(files.client_key).read_bytes()
    (tmp_path / "both.pem").write_bytes(SPELLINGS[spelling](both))
    (tmp_path / "ca.pem").write_bytes(
        SPELLINGS[spelling](Path(files.other_ca).read_bytes() + Path(files.ca).read_bytes())
    )
    own = str(tmp_path / "both.pem")
    with Client(ConnectionOptions.of([mutual.endpoint], Credentials(str(tmp_path / "ca.pem"), own, own))) as client:
        assert client.maintenance.status().version == mutual.peer.version


def refused_call(endpoint: str, credentials: Credentials) -> None:
    with Client(ConnectionOptions.of([endpoint], credentials)) as client:
        client.maintenance.status()


CASES: dict[str, tuple[list[str], ErrorKind, str, int]] = {
    "no client certificate": (["--cacert", "{ca}"], errors.EndpointTls.kind, "appears to require a client certificate", 5),
    "wrong CA": (
        ["--cacert", "{other_ca}", "--cert", "{client}", "--key", "{client_key}"],
        errors.EndpointTls.kind, "is not signed by the CA in", 5,
    ),
    "no CA": (
        ["--cert", "{client}", "--key", "{client_key}"],
        errors.EndpointTls.kind, "signed by a CA that this machine trusts", 5,
    ),
    "stranger": (
        ["--cacert", "{ca}", "--cert", "{stranger}", "--key", "{stranger_key}"],
        errors.EndpointTls.kind, "rejected the client certificate", 5,
    ),
    "expired": (
        ["--cacert", "{ca}", "--cert", "{expired}", "--key", "{expired_key}"],
        errors.CredentialsInvalid.kind, "has expired", 128,
    ),
    "key of another": (
        ["--cacert", "{ca}", "--cert", "{client}", "--key", "{server_key}"],
        errors.CredentialsInvalid.kind, "does not match the certificate", 128,
    ),
    "missing file": (
        ["--cacert", "{absent}", "--cert", "{client}", "--key", "{client_key}"],
        errors.CredentialsUnreadable.kind, "No such file", 128,
    ),
    "empty file": (["--cacert", "{empty}"], errors.CredentialsInvalid.kind, "the file is empty", 128),
    "no certificate in it": (["--cacert", "{text}"], errors.CredentialsInvalid.kind, "certificate (Unable to load PEM file)", 128),
    "swapped": (
        ["--cacert", "{ca}", "--cert", "{client_key}", "--key", "{client}"],
        errors.CredentialsInvalid.kind, "it does not contain a PEM certificate", 128,
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", CASES)
def test_bad_certificates_are_one_clear_error(
    name: str, mutual: EtcdProcess, files: Files, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    flags, kind, words, status = CASES[name]
    given = [flag if flag.startswith("--") else getattr(files, flag.strip("{}")) for flag in flags]
    saving_fails(mutual.endpoint, given, kind, words, status, tmp_path, capsys)


def test_plain_text_against_tls_says_https(
    mutual: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    err = saving_fails(f"http://{mutual.address}", [], errors.EndpointTls.kind, "uses TLS, but", 5, tmp_path, capsys)
    assert f"https://{mutual.address}" in err


def test_tls_against_plain_text_says_http(
    plain: EtcdProcess, files: Files, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """etcd closes the connection at a TLS handshake without an alert, which looks like a refused client certificate."""
    flags = ["--cacert", files.ca]
    err = saving_fails(
        f"https://{plain.address}", flags, errors.EndpointTls.kind, "does not use TLS", 5, tmp_path, capsys
    )
    assert f"http://{plain.address}" in err


def test_a_certificate_for_another_name_is_named(
    files: Files, newest_peer: Peer, start_etcd: StartEtcd, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    etcd = start_etcd(newest_peer, tls=Tls(Path(files.ca), Path(files.misnamed), Path(files.misnamed_key)))
    place = tmp_path / "saves"
    place.mkdir()
    flags = ["--cacert", files.ca]
    saving_fails(
        etcd.endpoint, flags, errors.EndpointTls.kind, "was issued for a different name or address", 5, place, capsys
    )


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """A server with authentication: root/secret, and a reader who may read everything and nothing else."""
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("guarded") / "etcd") as process:
        with Client(ConnectionOptions.of([process.endpoint])) as client:
            client.kv.put(b"a", b"1")
            for name, password, role in (("root", "secret", "root"), ("reader", "read", "reading")):
                client.auth.add_user(name, password)
                client.auth.add_role(role)
                client.auth.grant_role(name, role)
            client.auth.grant_permission("reading", Permission(PermissionType.READ, b"\0", b"\0"))
            client.auth.enable()
        yield process


def test_root_may_save(guarded: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = str(tmp_path / "saved.db")
    assert run(["snapshot", "save", target, "--endpoints", guarded.endpoint, "--user", "root:secret", "-v"], {}) == 0
    assert "matches member" in capsys.readouterr().out


@pytest.mark.extended(after=3)
@pytest.mark.parametrize(
    ("flags", "kind", "words"),
    [
        (["--user", "root:wrong"], errors.AuthenticationFailed.kind, "authentication failed"),
        (["--user", "nobody", "--password", "x"], errors.AuthenticationFailed.kind, "authentication failed"),
        (["--user", "reader:read"], errors.PermissionDenied.kind, "root role"),
        ([], errors.AuthenticationFailed.kind, "specify --user and --password"),
        (["--auth-jwt-token", "nonsense"], errors.AuthenticationFailed.kind, "invalid auth token"),
    ],
)
def test_wrong_users_are_one_clear_error(
    flags: list[str],
    kind: ErrorKind,
    words: str,
    guarded: EtcdProcess,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    err = saving_fails(guarded.endpoint, flags, kind, words, 5, tmp_path, capsys)
    assert "secret" not in err
    assert "wrong" not in err.replace("wrong password", "")


def saving_fails(
    endpoint: str,
    flags: list[str],
    kind: ErrorKind,
    words: str,
    status: int,
    place: Path,
    capsys: pytest.CaptureFixture[str],
) -> str:
    """What stderr said about a save that had to fail."""
    assert run(["snapshot", "save", str(place / "saved.db"), "--endpoints", endpoint, *flags], {}) == status
    out, err = capsys.readouterr()
    assert out == ""
    assert f"code: {kind.code} " in err, err
    assert words in err, err
    assert err.count("Error: ") == 1
    assert "  next: " in err
    assert list(place.iterdir()) == []
    return err
