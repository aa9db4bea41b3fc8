"""Provides credentials for an API server from the kubeconfig, an externally refreshed token file or a credential
plugin.

A plugin (`aws eks get-token`, `gke-gcloud-auth-plugin`, `kubelogin`) prints an `ExecCredential` that contains a token
or certificate. It is run once, and again whenever the server rejects its token.
"""

import contextlib
import json
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

from backstay import errors
from backstay.https.tls import PEM_RULE, Trust, client_context
from backstay.kube.api_server.kubeconfig import Access, Plugin
from backstay.runtime.memory import create_in_memory
from backstay.runtime.small_files import read_small

_PLUGIN_SECONDS = 60.0


class Login:
    """A thread-safe holder of the token and TLS context for `access`."""

    def __init__(self, access: Access, environment: Mapping[str, str]) -> None:
        self._access = access
        self._environment = environment
        self._lock = threading.Lock()
        self._age = 0
        self._token = access.token
        self._context: ssl.SSLContext | None = None

    def now(self) -> tuple[int, str, ssl.SSLContext | None]:
        """Return the credentials' generation number (for `renew`), the token and the TLS context. Raises `ApiForbidden`
        if a plugin fails.
        """
        with self._lock:
            if not self._age:
                self._log_in()
            return self._age, self._token, self._context

    def renew(self, refused: int) -> bool:
        """Refresh the credentials after the server has rejected them. `refused` is the generation number of the
        rejected credentials, so that they are refreshed only once. Return False if they are static.
        """
        with self._lock:
            if refused == self._age:
                if self._access.plugin is None and not self._access.token_file:
                    return False
                self._log_in()
            return True

    def _log_in(self) -> None:
        access = self._access
        certificate, key = access.certificate, access.key
        if access.token_file:
            self._token = _token_in(access.token_file)
        elif access.plugin is not None:
            status = _ask(access.plugin, self._environment)
            self._token = str(status.get("token") or "")
            certificate = str(status.get("clientCertificateData") or certificate)
            key = str(status.get("clientKeyData") or key)
        if access.server.startswith("https://"):
            self._context = _tls(access, certificate, key)
        self._age += 1


def _token_in(file: str) -> str:
    try:
        return read_small(file).decode("utf-8", "replace").strip()
    except OSError as problem:
        raise errors.ApiForbidden(
            "the token file specified in the kubeconfig cannot be read",
            where=file,
            why=problem.strerror or "",
            next_step="correct `tokenFile` in the kubeconfig",
        ) from problem


def _tls(access: Access, certificate: str, key: str) -> ssl.SSLContext:
    try:
        trust = Trust.SYSTEM if access.is_verified else Trust.ANY
        context = client_context(authority_pem=access.authority, trust=trust)
        if certificate:
            with _as_file(f"{certificate}\n{key}\n") as file:
                # Without `password`, OpenSSL would prompt on the terminal.
                context.load_cert_chain(file, password=lambda: "")
    except (ssl.SSLError, ValueError) as problem:
        raise errors.ApiUnreachable(
            "a certificate or private key in the kubeconfig cannot be used",
            where=f"context {access.context}",
            why=str(problem),
            next_step=f"correct this context's certificates and private key in the kubeconfig: {PEM_RULE}",
        ) from problem
    return context


@contextlib.contextmanager
def _as_file(text: str) -> Iterator[str]:
    """Yield the path of a temporary file that contains `text`, because `ssl` can only load keys from files. If
    possible, the file is kept in memory.
    """
    with contextlib.ExitStack() as stack:
        try:
            memory = stack.enter_context(open(create_in_memory("client"), "wb"))
            path = f"/proc/self/fd/{memory.fileno()}"
        except OSError:
            path = stack.enter_context(tempfile.NamedTemporaryFile()).name
        Path(path).write_text(text)
        yield path


def _reason(problem: Exception) -> str:
    """Describe why the credential plugin failed, without including its arguments or output, which may contain secrets."""
    if isinstance(problem, subprocess.CalledProcessError):
        return f"it exited with status {problem.returncode}"
    if isinstance(problem, subprocess.TimeoutExpired):
        return f"it timed out after {problem.timeout:.0f} seconds"
    return (
        (problem.strerror or "it could not be started")
        if isinstance(problem, OSError)
        else "it did not return an ExecCredential"
    )


def _ask(plugin: Plugin, environment: Mapping[str, str]) -> Mapping[str, object]:
    """Run the credential plugin and return the `status` field of its `ExecCredential`."""
    spec: dict[str, object] = {"interactive": False}
    if plugin.cluster is not None:
        spec["cluster"] = plugin.cluster
    exec_info = {"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec}
    try:
        ended = subprocess.run(
            [plugin.command, *plugin.arguments],
            env={**environment, **dict(plugin.variables), "KUBERNETES_EXEC_INFO": json.dumps(exec_info, default=str)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,  # stderr is not captured, because the plugin may ask the user to log in again.
            timeout=_PLUGIN_SECONDS,
            check=True,
        )
        status = json.loads(ended.stdout)["status"]
        if not isinstance(status, dict):
            raise ValueError("its output does not contain a status field")
    except (OSError, subprocess.SubprocessError, ValueError, KeyError, TypeError) as problem:
        raise errors.ApiForbidden(
            f"the kubeconfig's credential plugin {plugin.command!r} failed",
            why=_reason(problem),
            next_step=plugin.hint or "run `kubectl get namespaces`, which uses the same plugin and may show the reason",
        ) from None
    return status
