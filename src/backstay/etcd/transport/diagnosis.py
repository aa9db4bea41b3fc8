"""Diagnose why a connection failed.

The original error usually identifies the cause, but two cases require reconnecting. If the server closed the connection
without an error, this module tests whether the server uses TLS. If the certificate does not match the server's name, it
checks whether the certificate contains any names at all. Probes allow `etcd.timeouts.PROBE` seconds per step and do not
send etcd requests.
"""

import socket
import ssl
from collections.abc import Iterable

lazy from cryptography import x509

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.etcd import timeouts
from backstay.etcd.connection_options import Credentials, Endpoint
from backstay.etcd.http2.frames import PREFACE, SETTINGS, settings
from backstay.etcd.transport import client_tls
from backstay.etcd.transport.handshake import NoGreeting, connect
from backstay.https.tls import Trust, client_context
from backstay.runtime.clock import Clock

_CLIENT_CERTIFICATE_ALERTS = (
    "certificate required", "bad certificate", "unknown ca", "certificate unknown", "unsupported certificate",
    "certificate expired", "certificate revoked", "access denied", "handshake failure",
)  # fmt: skip


class OtherScheme(str):
    """A remedy for endpoints that have the wrong URL scheme. `task` is the instruction and `urls` are the corrected endpoints."""

    task: str
    urls: tuple[str, ...]

    @classmethod
    def of(cls, task: str, urls: Iterable[str]) -> OtherScheme:
        """Build the remedy from an instruction and the corrected URLs."""
        urls = tuple(urls)
        step = cls(f"{task}: `{fragment('--endpoints {}', ','.join(urls))}`")
        step.task, step.urls = task, urls
        return step


def explain(
    endpoint: Endpoint, credentials: Credentials, problem: OSError | NoGreeting, clock: Clock
) -> errors.BackstayError:
    """Return an error that explains why the connection to `endpoint` failed.

    May raise `CredentialsInvalid` if a certificate or key file is the cause.
    """
    if isinstance(problem, ssl.SSLCertVerificationError):
        return _untrusted(endpoint, credentials, problem)
    if isinstance(problem, ssl.SSLError):
        client_tls.check(credentials, clock)
        return _refused(endpoint, credentials, problem)
    if isinstance(problem, OSError):
        return errors.EndpointUnreachable(f"cannot connect to {endpoint}", where=str(endpoint), why=_reason(problem))
    if isinstance(problem.__cause__, TimeoutError):  # The member is starting, hung or starved of CPU.
        return errors.EndpointUnreachable(
            f"the connection to {endpoint} timed out",
            where=str(endpoint),
            why="the member accepted the connection but did not respond in time",
            next_step="check the etcd log on that host; the process may be starting, suspended or overloaded",
        )
    why = _reason(problem.__cause__) if isinstance(problem.__cause__, OSError) else str(problem)
    if endpoint.is_tls:
        if _speaks_plain_text(endpoint):
            return _plain_text(endpoint, "the port responded with unencrypted HTTP/2")
        if not _is_listening(endpoint):
            return errors.EndpointUnreachable(
                f"{endpoint} has stopped listening",
                where=str(endpoint),
                why=why,
                next_step="check the etcd log on that host; the process may be in a crash loop",
            )
        if not credentials.cert:
            return _client_certificate_missing(endpoint, why)
        return _tls_failed(endpoint, why)
    return unexpected_tls(endpoint) or errors.EndpointUnreachable(
        f"{endpoint} accepts connections but does not appear to be an etcd server",
        where=str(endpoint),
        why=why,
        next_step="check that this is the etcd client port (usually 2379), not the peer or metrics port",
    )


def after_answers(problem: errors.BackstayError) -> errors.BackstayError:
    """Adjust a connection error for an endpoint that has responded to this client before.

    The credentials are known to work. If the connection is now closed without an error, the likely cause is a proxy or
    port forwarder in front of a member that is down.
    """
    if not isinstance(problem, errors.EndpointTls) or not isinstance(problem.__cause__, NoGreeting | ssl.SSLEOFError):
        return problem
    return errors.EndpointUnreachable(
        f"{problem.where} accepts connections but then closes them", where=problem.where, why=problem.why
    )


def _certificate(endpoint: Endpoint) -> bytes:
    """Fetch the server's certificate without verifying it. Raises `OSError`, or `ssl.SSLError` if the TLS handshake fails."""
    context = client_context(trust=Trust.ANY)
    name = client_tls.server_name(endpoint, Credentials())
    with connect(endpoint, timeouts.PROBE) as plain, context.wrap_socket(plain, server_hostname=name) as secured:
        return secured.getpeercert(binary_form=True) or b""


def _is_nameless(endpoint: Endpoint) -> bool:
    """Check whether the server's certificate has no subject alternative names."""
    try:
        x509.load_der_x509_certificate(_certificate(endpoint)).extensions.get_extension_for_class(
            x509.SubjectAlternativeName
        )
    except x509.ExtensionNotFound:
        return True
    except OSError, ValueError:
        return False
    return False


def unexpected_tls(endpoint: Endpoint) -> errors.BackstayError | None:
    """Return an error if the server at an http:// endpoint actually uses TLS, or `None` otherwise."""
    if endpoint.is_tls or not _speaks_tls(endpoint):
        return None
    return errors.EndpointTls(
        f"{endpoint} uses TLS, but the client connected without TLS",
        where=str(endpoint),
        why="the port responded to a TLS handshake",
        next_step=OtherScheme.of(
            "use https:// and specify --cacert, --cert and --key", [f"https://{endpoint.address}"]
        ),
    )


def _is_listening(endpoint: Endpoint) -> bool:
    try:
        connect(endpoint, timeouts.PROBE).close()
    except ConnectionRefusedError:
        return False
    except OSError:
        pass
    return True


def _speaks_tls(endpoint: Endpoint) -> bool:
    try:
        return bool(_certificate(endpoint))
    except ssl.SSLError as problem:
        # A TLS 1.2 server may abort the handshake with an alert because it requires a client certificate. Such an alert
        # still shows that the server uses TLS, whereas other errors indicate plaintext.
        return "alert" in str(problem).lower() and "protocol version" not in str(problem).lower()
    except OSError:
        return False


def _speaks_plain_text(endpoint: Endpoint) -> bool:
    """Check whether the port accepts plaintext HTTP/2. This opens a new connection, because the failed one started with
    a TLS handshake.
    """
    try:
        with connect(endpoint, timeouts.PROBE) as plain:
            plain.sendall(PREFACE + settings({}))
            answer = plain.recv(9)
    except OSError:
        return False
    return len(answer) == 9 and answer[3] == SETTINGS


def _plain_text(endpoint: Endpoint, why: str) -> errors.BackstayError:
    return errors.EndpointTls(
        f"{endpoint} does not use TLS", where=str(endpoint), why=why,
        next_step=OtherScheme.of("if this etcd is meant to run without TLS, use http://", [f"http://{endpoint.address}"]),
    )  # fmt: skip


def _untrusted(
    endpoint: Endpoint, credentials: Credentials, problem: ssl.SSLCertVerificationError
) -> errors.BackstayError:
    reason = problem.verify_message or str(problem)
    lowered = reason.lower()
    if "expired" in lowered or "not yet valid" in lowered:
        what = f"the certificate of {endpoint} has expired or is not yet valid"
        step = "renew the etcd server certificate and check the clocks on both machines"
    elif ("mismatch" in lowered or "not valid for" in lowered) and _is_nameless(endpoint):
        what = f"the certificate of {endpoint} does not contain any DNS names or IP addresses"
        step = (
            "issue an etcd server certificate that lists this member's names and addresses as subject alternative "
            "names; the common name is ignored"
        )
    elif "mismatch" in lowered or "not valid for" in lowered:
        what = f"the certificate of {endpoint} was issued for a different name or address"
        step = "use a name or address that is listed in the certificate (see `openssl x509 -noout -ext subjectAltName -in FILE`)"
    elif credentials.cacert:
        what = f"the certificate of {endpoint} is not signed by the CA in `{credentials.cacert}`"
        step = (
            "use --cacert to specify the CA that signed the etcd server certificate (kubeadm: "
            "/etc/kubernetes/pki/etcd/ca.crt)"
        )
    else:
        what = f"the certificate of {endpoint} is not signed by a CA that this machine trusts"
        step = (
            "use --cacert to specify the CA that signed the etcd server certificate (kubeadm: "
            "/etc/kubernetes/pki/etcd/ca.crt)"
        )
    return errors.EndpointTls(what, where=str(endpoint), why=reason, next_step=step)


def _refused(endpoint: Endpoint, credentials: Credentials, problem: ssl.SSLError) -> errors.BackstayError:
    reason = f"{problem.reason or problem}".replace("_", " ").lower()
    if "wrong version number" in reason or "http request" in reason or "record layer failure" in reason:
        return _plain_text(endpoint, f"the port responded in plain text ({reason})")
    if any(alert in reason for alert in _CLIENT_CERTIFICATE_ALERTS):
        if not credentials.cert:
            return _client_certificate_missing(endpoint, reason)
        return errors.EndpointTls(
            f"{endpoint} rejected the client certificate `{credentials.cert}`", where=str(endpoint), why=reason,
            next_step="specify a client certificate signed by the CA that etcd uses for --trusted-ca-file",
        )  # fmt: skip
    if ("eof" in reason) and not credentials.cert:
        return _client_certificate_missing(endpoint, reason)
    return _tls_failed(endpoint, reason)


def _client_certificate_missing(endpoint: Endpoint, reason: str) -> errors.BackstayError:
    return errors.EndpointTls(
        f"{endpoint} appears to require a client certificate, but none was specified", where=str(endpoint), why=reason,
        next_step="specify --cert and --key (kubeadm: /etc/kubernetes/pki/etcd/healthcheck-client.crt and .key)",
    )  # fmt: skip


def _tls_failed(endpoint: Endpoint, reason: str) -> errors.BackstayError:
    return errors.EndpointTls(f"the TLS handshake with {endpoint} failed", where=str(endpoint), why=reason)


def _reason(problem: OSError) -> str:
    if isinstance(problem, socket.gaierror):
        return f"the host name cannot be resolved ({problem.strerror})"
    if isinstance(problem, TimeoutError):
        return "the connection attempt timed out (a firewall may be blocking it, or the host may be down)"
    return problem.strerror or str(problem) or type(problem).__name__
