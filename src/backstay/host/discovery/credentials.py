"""Chooses the client certificate and key for a discovered etcd. If the current user cannot read them, it also reports
the reason.

Used by the discovery modules. Certificates are not parsed here, so an invalid certificate is only detected when
connecting.
"""

import posixpath
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.etcd import credential_files
from backstay.etcd.connection_options import Credentials
from backstay.host.discovery.host_files import HostFiles, Presence


class Pair(NamedTuple):
    """The host paths of a client certificate and its private key."""

    certificate: str
    key: str


class ChosenCredentials(NamedTuple):
    """The selected credentials, and an error if the current user cannot read their files."""

    credentials: Credentials
    problem: BackstayError | None


def pairs_near(certificate: str, key: str) -> list[Pair]:
    """Return the client certificate and key pairs to try for a server that uses `certificate`, in order of preference.

    kubeadm creates two client certificates near the server certificate, and k3s and RKE2 create one. The server
    certificate is tried next, because kubeadm and most guides issue it for client authentication too. The peer
    certificate is tried last.
    """
    folder = posixpath.dirname(certificate)
    above = posixpath.dirname(folder)
    return [
        Pair(f"{folder}/healthcheck-client.crt", f"{folder}/healthcheck-client.key"),
        Pair(f"{above}/apiserver-etcd-client.crt", f"{above}/apiserver-etcd-client.key"),
        Pair(f"{folder}/client.crt", f"{folder}/client.key"),
        Pair(certificate, key),
        Pair(f"{folder}/peer.crt", f"{folder}/peer.key"),
    ]


def of_server(files: HostFiles, flags: Mapping[str, str], extra: Iterable[Pair] = ()) -> ChosenCredentials:
    """Choose client credentials for a server with these `flags`, which must contain host paths. The `extra` pairs are
    tried first.
    """
    certificate, key = flags.get("cert-file", ""), flags.get("key-file", "")
    if not certificate:
        return ChosenCredentials(Credentials(), None)
    authority = flags.get("trusted-ca-file", "") or _authority_near(files, certificate)
    return choose(files, authority, [*extra, *pairs_near(certificate, key)])


def choose(files: HostFiles, authority: str, pairs: Iterable[Pair]) -> ChosenCredentials:
    """Choose the first certificate and key pair that the current user can read. If none is readable, return the first
    pair that may exist, with the error.
    """
    pairs = list(pairs)
    candidates = [pair for pair in pairs if _may_be_there(files, pair)]
    readable = [pair for pair in candidates if _obstacle(files, pair) is None]
    chosen = next(iter(readable or candidates), None)
    credentials = Credentials(
        cacert=str(files.path(authority)) if authority else "",
        cert=str(files.path(chosen.certificate)) if chosen else "",
        key=str(files.path(chosen.key)) if chosen else "",
    )
    problem = _obstacle(files, chosen) if chosen else None
    if problem is None and authority:
        problem = _unreadable(files, authority)
    return ChosenCredentials(credentials, problem)


def _may_be_there(files: HostFiles, pair: Pair) -> bool:
    return Presence.ABSENT not in (files.presence(pair.certificate), files.presence(pair.key))


def _obstacle(files: HostFiles, pair: Pair) -> BackstayError | None:
    return _unreadable(files, pair.key) or _unreadable(files, pair.certificate)


def _unreadable(files: HostFiles, host_path: str) -> BackstayError | None:
    problem = files.why_unreadable(host_path)
    return credential_files.unreadable(str(files.path(host_path)), problem) if problem is not None else None


def _authority_near(files: HostFiles, certificate: str) -> str:
    near = f"{posixpath.dirname(certificate)}/ca.crt"
    return near if files.is_present(near) else ""
