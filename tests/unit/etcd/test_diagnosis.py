"""Why there is no connection: what a user reads about the certificate of a server."""

import contextlib
import datetime
import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from backstay import errors
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials, Endpoint
from backstay.etcd.transport.client_tls import check
from backstay.etcd.transport.diagnosis import explain
from backstay.etcd.transport.handshake import NoGreeting
from tests.support.backups.sample_repository import SetClock


@contextlib.contextmanager
def server(place: Path, names: list[str]) -> Iterator[int]:
    """A TLS server whose certificate has the common name `etcd` and these subject alternative names; its port."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "etcd")])
    begins = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1)
    builder = builder.not_valid_before(begins).not_valid_after(begins.replace(year=2120))
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(each) for each in names]), False)
    (place / "server.pem").write_bytes(
        builder.sign(key, SHA256()).public_bytes(Encoding.PEM)
        + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(place / "server.pem")
    with socket.create_server(("127.0.0.1", 0)) as listening:

        def serve() -> None:
            with contextlib.suppress(OSError):
                while True:
                    client, _ = listening.accept()
                    with client, contextlib.suppress(OSError), context.wrap_socket(client, server_side=True) as secured:
                        secured.recv(100)

        thread = threading.Thread(target=serve)
        thread.start()
        yield listening.getsockname()[1]
        listening.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize(
    ("names", "words"),
    [
        ([], "does not contain any DNS names or IP addresses"),
        (["other.example"], "issued for a different name or address"),
    ],
)
def test_a_certificate_without_names_is_distinguished_from_one_with_wrong_names(
    names: list[str], words: str, tmp_path: Path
) -> None:
    """OpenSSL gives the same reason for both."""
    with server(tmp_path, names) as port:
        options = ConnectionOptions.of([f"https://127.0.0.1:{port}"], Credentials(cacert=str(tmp_path / "server.pem")))
        with Client(options) as client, pytest.raises(BackstayError, match=words) as caught:
            client.maintenance.status()
    assert isinstance(caught.value, errors.EndpointTls)


def test_an_expired_ca_is_not_renewed_like_a_certificate(tmp_path: Path) -> None:
    """`kubeadm certs renew all` does not renew a CA."""
    with server(tmp_path, []):
        path = str(tmp_path / "server.pem")
    clock = SetClock()
    clock.time = datetime.datetime(2121, 1, 1, tzinfo=datetime.UTC)
    with pytest.raises(BackstayError, match="has expired") as caught:
        check(Credentials(cacert=path), clock)
    assert "kubeadm certs renew all" not in caught.value.next_step
    assert "--cacert" in caught.value.next_step
    with pytest.raises(BackstayError, match="has expired") as caught:
        check(Credentials(cert=path, key=path), clock)
    assert "kubeadm certs renew all" in caught.value.next_step


def test_an_etcd_that_ends_during_the_handshake_is_not_blamed_on_a_certificate() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        endpoint = Endpoint.parse(f"https://127.0.0.1:{listening.getsockname()[1]}")
    problem = explain(endpoint, Credentials(), NoGreeting("the connection was closed"), SetClock())
    assert (problem.kind, problem.what) == (errors.EndpointUnreachable.kind, f"{endpoint} has stopped listening")
