"""Parse and validate `--initial-cluster` for a restore as etcd does, and compute the member and cluster IDs.

Most error messages match etcd's so that scripts and operators recognise them. Unlike etcd, this module does not resolve
host names, so URLs are compared as strings.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from backstay import errors
from backstay.formats import membership
from backstay.formats.membership import ConfState, Member
from backstay.text.values import ClusterId, MemberId

DEFAULT_NAME = "default"
DEFAULT_PEER_URLS = "http://localhost:2380"
DEFAULT_TOKEN = "etcd-cluster"

_NETWORK_SCHEMES = ("http", "https")
_SOCKET_SCHEMES = ("unix", "unixs")
_HOST_AND_PORT = re.compile(r"(?:\[[^\[\]]+\]|[^\[\]:]*):[^\[\]:/]*")
_NAME_IN_A_PATH = re.compile(r"[^/\0]+")


@dataclass(frozen=True, slots=True)
class Fence:
    """Fencing information: the old members that the restored cluster lists as removed.

    An old member that is still running, or is restarted with its old data, stops as soon as it contacts the new
    cluster. This works only if the new cluster keeps the old cluster ID.
    """

    cluster_id: ClusterId
    removed: tuple[MemberId, ...]


@dataclass(frozen=True, slots=True)
class NewCluster:
    """The cluster that a restore creates. Members are sorted by ID because etcd adds them in that order."""

    members: tuple[Member, ...]
    token: str
    fence: Fence | None = None
    recoveries: bytes = b""
    """The recovery history to store under `schema.RECOVERIES`. If empty, the existing value is kept."""

    @property
    def id(self) -> ClusterId:
        """The ID of the restored cluster. It is computed from the member IDs, unless `fence` is set, in which case the
        old cluster's ID is kept.
        """
        return self.fence.cluster_id if self.fence is not None else membership.cluster_id(self.voters)

    @property
    def removed(self) -> tuple[MemberId, ...]:
        """The IDs of removed members, which cannot rejoin the cluster."""
        return self.fence.removed if self.fence is not None else ()

    @property
    def voters(self) -> tuple[MemberId, ...]:
        """The IDs of the voting members. This includes all members because a new cluster has no learners."""
        return tuple(member.id for member in self.members)

    @property
    def conf_state(self) -> ConfState:
        """The Raft configuration of the new cluster."""
        return ConfState(voters=self.voters)

    def member(self, name: str) -> Member:
        """Return the member called `name`, or raise `MembershipInvalid` if there is none."""
        for member in self.members:
            if member.name == name:
                return member
        names = ", ".join(member.name for member in self.members) or "none"
        raise errors.MembershipInvalid(
            f"couldn't find local name {_quoted(name)} in the initial cluster configuration",
            where="--name",
            why=f"--initial-cluster lists these members: {names}",
        )


def new_cluster(initial_cluster: str = f"{DEFAULT_NAME}={DEFAULT_PEER_URLS}", token: str = DEFAULT_TOKEN) -> NewCluster:
    """Parse a cluster specification of the form `name=url,name=url,...`. Raises `MembershipInvalid` if it is invalid."""
    urls_by_name: dict[str, list[str]] = {}
    for part in initial_cluster.split(","):
        name, _, url = part.partition("=")
        name = name.strip()
        if name:
            urls_by_name.setdefault(name, []).append(checked_url(url.strip()))
    _refuse_duplicates(urls_by_name)
    members = sorted(
        (
            Member(membership.member_id(urls, token), tuple(sorted(urls)), name=name)
            for name, urls in urls_by_name.items()
        ),
        key=lambda member: member.id,
    )
    identifiers = [member.id for member in members]
    if 0 in identifiers or len(set(identifiers)) < len(identifiers):
        raise errors.MembershipInvalid(
            "the computed member IDs are invalid: two of them are identical, or one is 0",
            where="--initial-cluster",
            next_step="specify a different --initial-cluster-token, which is used to compute the IDs",
        )
    return NewCluster(tuple(members), token)


def check_advertised(member: Member, advertised: str) -> None:
    """Raise `MembershipInvalid` unless the comma-separated list `advertised` exactly matches the peer URLs of `member`."""
    urls = sorted(checked_url(element.strip()) for element in advertised.split(","))
    if urls == sorted(member.peer_urls):
        return
    wanted = ",".join(f"{member.name}={url}" for url in sorted(member.peer_urls))
    missing = [url for url in member.peer_urls if url not in urls]
    if missing:
        what = f"--initial-cluster has {wanted} but missing from --initial-advertise-peer-urls={','.join(urls)}"
    else:
        extra = ",".join(url for url in urls if url not in member.peer_urls)
        what = f"--initial-advertise-peer-urls has {extra} but missing from --initial-cluster={wanted}"
    raise errors.MembershipInvalid(what, where="--initial-advertise-peer-urls")


def check_names_for_directories(members: Sequence[Member]) -> None:
    """Raise `MembershipInvalid` if a member name cannot be used in a directory name."""
    for member in members:
        if not _NAME_IN_A_PATH.fullmatch(member.name) or member.name in (".", ".."):
            raise errors.MembershipInvalid(
                f"the member name {_quoted(member.name)} is not a valid directory name",
                where="--initial-cluster",
                next_step="restore this member separately with --name and --data-dir",
            )


def checked_url(url: str) -> str:
    """Return `url`, or raise `MembershipInvalid` with etcd's message if it is not a valid peer URL."""
    scheme, separator, rest = url.partition("://")
    if not separator or scheme not in _NETWORK_SCHEMES + _SOCKET_SCHEMES:
        raise _refused(f"URL scheme must be http, https, unix, or unixs: {url}", url)
    host, _, path = rest.partition("/")
    if scheme in _SOCKET_SCHEMES:
        return url
    if not _HOST_AND_PORT.fullmatch(host.rpartition("@")[2]):
        raise _refused(f'URL address does not have the form "host:port": {url}', url)
    try:
        parts = urlsplit(url)
    except ValueError as problem:
        raise _refused(f"URL address is not valid: {url}", url) from problem
    if path or rest.endswith("/") or parts.query or parts.fragment:
        raise _refused(f"URL must not contain a path: {url}", url)
    return url


def _refuse_duplicates(urls_by_name: dict[str, list[str]]) -> None:
    every = [url for urls in urls_by_name.values() for url in urls]
    if len(set(every)) < len(every):
        listed = ",".join(sorted(f"{name}={url}" for name, urls in urls_by_name.items() for url in urls))
        raise errors.MembershipInvalid(
            f"initial cluster {listed} has duplicate url",
            where="--initial-cluster",
            next_step="give each member a unique URL in --initial-cluster",
        )


def _refused(what: str, url: str) -> errors.BackstayError:
    return errors.MembershipInvalid(
        what, where=url, next_step="specify each peer URL as https://HOST:PORT or http://HOST:PORT"
    )


def _quoted(text: str) -> str:
    return '"' + text + '"'
