"""Chooses the client certificate and key for an etcd that was found, and tells why this user cannot read them.

The modules that find an installation call this module. It does not parse certificates: an invalid certificate fails on connecting.
"""

import posixpath
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.etcd import credential_files
from backstay.etcd.connection_options import Credentials
from backstay.host.discovery.host_files import HostFiles, Presence


class Pair(NamedTuple):
    """A client certificate and its key, as paths of the host."""

    certificate: str
    key: str


class ChosenCredentials(NamedTuple):
    """The credentials, and the error if this user cannot read their files."""

    credentials: Credentials
    problem: BackstayError | None


def pairs_near(certificate: str, key: str) -> list[Pair]:
    """The pairs to try for a server whose certificate is `certificate`, best first.

    kubeadm creates two client certificates near the server's certificate; k3s and RKE2 create one. kubeadm and most guides issue
    the server's certificate for clients too, so it is also tried.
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
    """The credentials for a server with these `flags`, whose paths are paths of the host; `extra` pairs are tried first."""
    certificate, key = flags.get("cert-file", ""), flags.get("key-file", "")
    if not certificate:
        return ChosenCredentials(Credentials(), None)
    authority = flags.get("trusted-ca-file", "") or _authority_near(files, certificate)
    return choose(files, authority, [*extra, *pairs_near(certificate, key)])


def choose(files: HostFiles, authority: str, pairs: Iterable[Pair]) -> ChosenCredentials:
    """The first pair that this user can read; otherwise the first pair that may exist, with the reason why it cannot be read."""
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
