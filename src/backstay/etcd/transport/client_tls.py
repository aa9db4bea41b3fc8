"""Build the TLS context for a connection from the user's certificate and key files.

The same keys are accepted as in Go's TLS library. The files are validated in detail only after a failure, to identify
which one is at fault.
"""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
lazy import ssl

lazy from cryptography import x509
lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives import serialization

from backstay import errors
from backstay.etcd.connection_options import Credentials, Endpoint
from backstay.runtime.clock import Clock
lazy from backstay.etcd.credential_files import unreadable
lazy from backstay.https.tls import PEM_RULE, Trust, client_context, pem_text

SIZE_LIMIT_BYTES = 4 << 20

_CIPHERS = "DEFAULT:@SECLEVEL=1"
"""The OpenSSL cipher string. Security level 1 accepts 1024-bit RSA keys, as Go does, whereas many distributions require
2048 bits.
"""
_RENEW = "renew the certificate (kubeadm: `kubeadm certs renew all`), or specify a different one with --cert and --key"
_REPLACE_CA = (
    "if etcd uses a newer CA, specify its certificate with --cacert; otherwise create a new CA and use it to issue "
    "new certificates (`kubeadm certs renew` does not renew a CA)"
)
_no_passphrase: Callable[[], str] = lambda: ""  # noqa: E731  without it OpenSSL would ask on the terminal


def server_name(endpoint: Endpoint, credentials: Credentials) -> str:
    """Return the name to verify the server's certificate against."""
    return credentials.server_name or ("localhost" if endpoint.is_unix else endpoint.host.rstrip("."))


def context_of(credentials: Credentials, clock: Clock, protocol: str = "h2") -> ssl.SSLContext:
    """Create a TLS context for `credentials`.

    Raises `CredentialsUnreadable` or `CredentialsInvalid` with the path of the offending file.
    """
    if credentials.insecure_skip_tls_verify:
        context = client_context(trust=Trust.ANY)
    elif credentials.cacert:
        context = client_context(trust=Trust.NONE)
        _trust(context, credentials.cacert, "--cacert")
    else:
        context = client_context()
    context.set_ciphers(_CIPHERS)
    context.set_alpn_protocols([protocol])
    if credentials.cert:
        try:
            _identify(context, credentials)
        except (OSError, ValueError) as problem:  # This includes `ssl.SSLError`, which is a subclass of `OSError`.
            check(credentials, clock)
            _trust(
                client_context(trust=Trust.NONE), credentials.cert, "--cert"
            )  # This raises an error if the certificate, rather than the key, is at fault.
            raise _invalid(
                credentials.key, f"it could not be loaded for TLS ({_first_line(problem)}); {PEM_RULE}"
            ) from problem
    return context


def _trust(context: ssl.SSLContext, path: str, flag: str) -> None:
    """Load the certificates in `path` as trusted CAs."""
    content = _read(path, flag)
    try:
        context.load_verify_locations(cadata=pem_text(content))
    except (ssl.SSLError, ValueError) as problem:
        _certificates(path, content)
        raise _invalid(path, f"its certificates could not be loaded; {PEM_RULE}") from problem


def _identify(context: ssl.SSLContext, credentials: Credentials) -> None:
    """Load the client certificate and key into `context`. Raises `OSError` or `ValueError` if OpenSSL fails."""
    with _as_file(_read(credentials.cert, "--cert")) as chain, _as_file(_read(credentials.key, "--key")) as key:
        context.load_cert_chain(chain, key, password=_no_passphrase)


@contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """Write `content` to a pipe and yield a path that OpenSSL can read it from. A temporary file would store the
    private key on disk.
    """
    reader, writer = os.pipe()
    writing = threading.Thread(target=_write, args=(writer, content), daemon=True)
    writing.start()
    try:
        yield f"/dev/fd/{reader}"
    finally:
        os.close(reader)
        writing.join()


def _write(descriptor: int, data: bytes) -> None:
    with suppress(BrokenPipeError), open(descriptor, "wb") as file:
        file.write(data)


def check(credentials: Credentials, clock: Clock) -> None:
    """Validate the certificate and key files after a connection failure. Raises `CredentialsInvalid` with the path of
    the offending file.
    """
    now = clock.now()
    if credentials.cacert and not credentials.insecure_skip_tls_verify:
        authorities = _certificates(credentials.cacert, _read(credentials.cacert, "--cacert"))
        if all(authority.not_valid_after_utc < now for authority in authorities):
            raise _expired(credentials.cacert, authorities[0].not_valid_after_utc, _REPLACE_CA)
    if credentials.cert:
        leaf = _certificates(credentials.cert, _read(credentials.cert, "--cert"))[0]
        _check_dates(credentials.cert, leaf, now)
        _check_key(credentials, leaf, _read(credentials.key, "--key"))


def _read(path: str, flag: str) -> bytes:
    try:
        with open(path, "rb") as file:
            content = file.read(SIZE_LIMIT_BYTES + 1)
    except OSError as problem:
        raise unreadable(path, problem, flag=flag) from problem
    if len(content) > SIZE_LIMIT_BYTES:
        raise _invalid(path, "the file is too large to be a certificate or key")
    if not content.strip():
        raise _invalid(path, "the file is empty")
    return content


def _invalid(path: str, why: str) -> errors.BackstayError:
    return errors.CredentialsInvalid(f"the certificate or key file `{path}` cannot be used", where=path, why=why)


def _expired(path: str, when: datetime, next_step: str) -> errors.BackstayError:
    return errors.CredentialsInvalid(
        f"the certificate `{path}` has expired",
        where=path,
        why=f"it was valid until {when:%Y-%m-%d %H:%M:%S} UTC",
        next_step=next_step,
    )


def _certificates(path: str, content: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(content)
    except ValueError as problem:
        raise _invalid(path, f"it does not contain a PEM certificate ({_first_line(problem)}); {PEM_RULE}") from problem


def _check_dates(path: str, certificate: x509.Certificate, now: datetime) -> None:
    if certificate.not_valid_after_utc < now:
        raise _expired(path, certificate.not_valid_after_utc, _RENEW)
    if certificate.not_valid_before_utc > now:
        begins = certificate.not_valid_before_utc
        raise _invalid(path, f"it is not valid until {begins:%Y-%m-%d %H:%M:%S} UTC; check this machine's clock")


def _check_key(credentials: Credentials, leaf: x509.Certificate, content: bytes) -> None:
    try:
        key = serialization.load_pem_private_key(content, password=None)
    except TypeError as problem:
        raise _invalid(
            credentials.key, "the key is protected by a passphrase, which the etcd tools do not support"
        ) from problem
    except (ValueError, UnsupportedAlgorithm) as problem:
        raise _invalid(
            credentials.key, f"it does not contain a PEM private key ({_first_line(problem)}); {PEM_RULE}"
        ) from problem
    encoding, form = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    if key.public_key().public_bytes(encoding, form) != leaf.public_key().public_bytes(encoding, form):
        raise _invalid(credentials.key, f"the key does not match the certificate `{credentials.cert}`")


def _first_line(problem: Exception) -> str:
    text = str(problem).partition(". See http")[0]  # Strip the link to the library's FAQ.
    return (text.splitlines() or [""])[0][:120]
