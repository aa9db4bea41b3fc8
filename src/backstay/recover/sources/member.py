"""Describes the local member and checks whether a database belongs to its cluster.

Cluster IDs cannot be used for this because etcd derives them from its flags and every recovery changes them. The check
uses the certificate authority that the API server publishes in etcd, which is unique to each installation. If there is
no API server, it compares peer addresses.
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
    """The local member's files, cluster members and certificate authorities. The local member is first in `members` if
    etcd's flags specify its peer URLs. Unknown fields are empty.
    """

    files: MemberFiles | None = None
    members: tuple[Member, ...] = ()
    authorities: tuple[x509.Certificate, ...] = ()

    def has_other_authority(self, published: bytes) -> bool:
        """Check whether all CAs in `published` belong to other clusters. Returns False if either side has no CAs.
        Public keys are compared because a renewed certificate keeps its key.
        """
        theirs = [other.public_key() for other in certificates_in(published)] if self.authorities else []
        return bool(theirs) and not any(own.public_key() in theirs for own in self.authorities)

    def why_foreign(self, store: OpenedStore) -> str:
        """Return the reason why `store` appears to belong to another cluster, or "" if there is no such evidence."""
        published = StoredSource(store).get(PUBLISHED) if self.authorities else None
        authority = published.value if published is not None else b""
        return self.why_foreign_by(authority, members_of(store), is_directory=file_status.is_dir(store.path))

    def why_foreign_by(self, authority: bytes, members: Sequence[Member], *, is_directory: bool = False) -> str:
        """Explain why a database belongs to a different cluster, or return an empty string if nothing indicates that it
        does.

        This is the same check as `why_foreign`, for a caller that already has the database's member list and the CA
        bundle published in it (`authority`).
        """
        theirs = list(certificates_in(authority)) if self.authorities else []
        if self.has_other_authority(authority):
            return "it belongs to a cluster with a different certificate authority"
        listed = [url for member in members for url in member.peer_urls]
        ours = {url for member in self.members for url in member.peer_urls}
        # A restore without --initial-cluster uses etcd's default peer URL, which does not identify the original
        # cluster.
        is_anonymous = listed == [DEFAULT_PEER_URLS] and is_directory
        if theirs or not ours or not listed or is_anonymous or ours.intersection(listed):
            return ""
        return f"it belongs to a cluster with different members: {', '.join(listed)}"


def local_member(etcd: Installation | None, found: EtcdHost, files: HostFiles) -> LocalMember:
    """Describe the member that the installation `etcd` runs. `files` gives access to the host's files, and `found` is
    the result of discovering etcd on that host. This function is read-only and does not raise errors.
    """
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
    with contextlib.suppress(OSError, ValueError):  # If the CA cannot be read, the member lists are compared instead.
        for pod in found.pods_running(API_SERVER)[:1]:
            path: Path | None = read_api_server(files, files.host_path(pod.path)).paths.get(AUTHORITY_FLAG)
            return tuple(certificates_in(files.read_bytes(files.host_path(path)))) if path is not None else ()
    return ()
