"""The member of this host, and whether a store belongs to its cluster.

Cluster ids prove nothing: etcd computes them from its flags, and each recovery changes them. Instead, the API server publishes its
certificate authority in etcd, and each installation has its own authority. Without an API server, the peer addresses decide.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from cryptography import x509

from backstay.formats.membership import Member
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import EtcdHost, HostFiles, Installation
from backstay.host.discovery.static_pod import read_api_server
from backstay.recover.bootstrap.old_cluster import known_members, own_member, stored
from backstay.recover.sources.candidate import MemberFiles
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import OpenedStore
from backstay.sources.stored import StoredSource

AUTHORITY_FLAG = "client-ca-file"
"""The API server's flag for the CA of its clients. The API server publishes this CA in every cluster, under the key `PUBLISHED`."""
PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


@dataclass(frozen=True, slots=True)
class LocalMember:
    """What this host knows about its member. `members` begin with this member. Each field is empty if it is unknown."""

    files: MemberFiles | None = None
    members: tuple[Member, ...] = ()
    authorities: tuple[x509.Certificate, ...] = ()
    is_authority_enough: bool = False
    """Whether a store with this host's authority may have other members. Clusters can share an authority, so this is a fallback."""

    def why_foreign(self, store: OpenedStore) -> str:
        """Why `store` belongs to another cluster; "" if nothing shows that."""
        published = StoredSource(store).get(PUBLISHED) if self.authorities else None
        theirs = list(_certificates(published.value)) if published is not None else []
        # Compare the keys, because a renewed certificate of an authority has the same key.
        if theirs and not any(own.public_key() == other.public_key() for own in self.authorities for other in theirs):
            return "it belongs to a cluster with another certificate authority"
        if theirs and self.is_authority_enough:
            return ""
        members = members_of(store)
        urls = {url for member in self.members for url in member.peer_urls}
        names = {member.name for member in self.members} if theirs else set()  # the host may have a new address
        if not urls or not members or any(urls & set(member.peer_urls) or member.name in names for member in members):
            return ""
        listed = ", ".join(url for member in members for url in member.peer_urls)
        return f"it belongs to a cluster with other members: {listed}"

    def is_older_than_cluster(self, time: datetime) -> bool:
        """Whether the certificate authority of this host did not exist yet at `time`."""
        return bool(self.authorities) and time < min(authority.not_valid_before_utc for authority in self.authorities)


def local_member(etcd: Installation | None, found: EtcdHost, files: HostFiles) -> LocalMember:
    """The member that `etcd` runs; `found` is the result of discovery in `files`. Changes nothing and raises nothing."""
    if etcd is None or etcd.data_dir is None:
        return LocalMember()
    directory = etcd.data_dir.resolve()
    log = etcd.wal_dir.resolve() if etcd.wal_dir is not None else directory / "member" / "wal"
    present = stored(directory).members
    known = known_members(etcd, present)
    own = (own_member(etcd, known),) if "initial-advertise-peer-urls" in etcd.flags else ()
    members = (*own, *(member for member in (*present, *known) if member.name != etcd.name or not own))
    return LocalMember(MemberFiles(directory, directory / "member", log), members, _authorities(found, files))


def _authorities(found: EtcdHost, files: HostFiles) -> tuple[x509.Certificate, ...]:
    with contextlib.suppress(OSError, ValueError):  # without an authority, the members decide
        for pod in found.pods_running(API_SERVER)[:1]:
            path: Path | None = read_api_server(files, files.host_path(pod.path)).paths.get(AUTHORITY_FLAG)
            return tuple(_certificates(files.read_bytes(files.host_path(path)))) if path is not None else ()
    return ()


def _certificates(data: bytes) -> Iterator[x509.Certificate]:
    for pem in _CERTIFICATE.findall(data):
        with contextlib.suppress(ValueError):
            yield x509.load_pem_x509_certificate(pem)
