"""The member of this host, and whether a store belongs to its cluster.

Cluster ids prove nothing: etcd computes them from its flags, and each recovery changes them. Instead, the API server publishes its
certificate authority in etcd, and each installation has its own authority. Without an API server, the peer addresses decide.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509

from backstay.cluster.api_server import serves_kubernetes
from backstay.formats.membership import Member
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import EtcdHost, HostFiles, Installation
from backstay.host.discovery.static_pod import read_api_server
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, own_member
from backstay.recover.sources.authority import AUTHORITY_FLAG, PUBLISHED, certificates_in
from backstay.recover.sources.candidate import MemberFiles
from backstay.runtime import file_status
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.sources.stored import StoredSource


@dataclass(frozen=True, slots=True)
class LocalMember:
    """What this host knows about its member. `members` begin with this member. Each field is empty if it is unknown."""

    files: MemberFiles | None = None
    members: tuple[Member, ...] = ()
    authorities: tuple[x509.Certificate, ...] = ()

    def has_other_authority(self, published: bytes) -> bool:
        """Whether a value of the key `PUBLISHED` has only other CAs. Keys are compared: a renewed certificate keeps its key."""
        theirs = [other.public_key() for other in certificates_in(published)] if self.authorities else []
        return bool(theirs) and not any(own.public_key() in theirs for own in self.authorities)

    def why_foreign(self, store: OpenedStore) -> str:
        """Why `store` belongs to another cluster; "" if nothing shows that."""
        published = StoredSource(store).get(PUBLISHED) if self.authorities else None
        authority = published.value if published is not None else b""
        return self.why_foreign_by(authority, members_of(store), is_directory=file_status.is_dir(store.path))

    def why_foreign_by(self, authority: bytes, members: Sequence[Member], *, is_directory: bool = False) -> str:
        """Like `why_foreign`, for a store with these `members`, and with `authority` in the key `PUBLISHED`."""
        theirs = list(certificates_in(authority)) if self.authorities else []
        if self.has_other_authority(authority):
            return "it belongs to a cluster with a different certificate authority"
        listed = [url for member in members for url in member.peer_urls]
        ours = {url for member in self.members for url in member.peer_urls}
        # A restore without --initial-cluster has etcd's default address, which says nothing about its origin.
        is_anonymous = listed == [DEFAULT_PEER_URLS] and is_directory
        if theirs or not ours or not listed or is_anonymous or ours.intersection(listed):
            return ""
        return f"it belongs to a cluster with different members: {', '.join(listed)}"


def local_member(etcd: Installation | None, found: EtcdHost, files: HostFiles) -> LocalMember:
    """The member that `etcd` runs; `found` is the result of discovery in `files`. Changes nothing and raises nothing."""
    if etcd is None or etcd.data_dir is None:
        return LocalMember()
    directory = etcd.data_dir.resolve()
    log = etcd.wal_dir.resolve() if etcd.wal_dir is not None else directory / "member" / "wal"
    present = members_on_disk(etcd)
    known = known_members(etcd, present)
    own = (own_member(etcd, known),) if "initial-advertise-peer-urls" in etcd.flags else ()
    members = (*own, *(member for member in (*present, *known) if member.name != etcd.name or not own))
    authorities = _authorities(found, files) if serves_kubernetes(etcd, found, files) else ()
    return LocalMember(MemberFiles(directory, directory / "member", log), members, authorities)


def _authorities(found: EtcdHost, files: HostFiles) -> tuple[x509.Certificate, ...]:
    with contextlib.suppress(OSError, ValueError):  # without an authority, the members decide
        for pod in found.pods_running(API_SERVER)[:1]:
            path: Path | None = read_api_server(files, files.host_path(pod.path)).paths.get(AUTHORITY_FLAG)
            return tuple(certificates_in(files.read_bytes(files.host_path(path)))) if path is not None else ()
    return ()
