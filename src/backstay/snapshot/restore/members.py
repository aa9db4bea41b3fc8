"""Parses `--initial-cluster` for the new cluster of a restore, checks it as etcd does, and computes the ids.

The error messages are those of etcd, so that scripts and people recognise them. Unlike etcd, this module does not resolve names by
DNS: two URLs are equal only if their texts are equal.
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
    """Old members that the new cluster lists as removed.

    If an old member still runs, or starts again on its old data, it stops as soon as it reaches the new cluster. This works only if
    the new cluster keeps the old cluster id.
    """

    cluster_id: ClusterId
    removed: tuple[MemberId, ...]


@dataclass(frozen=True, slots=True)
class NewCluster:
    """The new cluster. Its members are sorted by id, because etcd adds them in this order."""

    members: tuple[Member, ...]
    token: str
    fence: Fence | None = None
    recoveries: bytes = b""
    """If not empty, the new value of `schema.RECOVERIES`."""

    @property
    def id(self) -> ClusterId:
        """The id computed from the ids of the members, or the old cluster id if there is a fence."""
        return self.fence.cluster_id if self.fence is not None else membership.cluster_id(self.voters)

    @property
    def removed(self) -> tuple[MemberId, ...]:
        """The ids that can never be members again."""
        return self.fence.removed if self.fence is not None else ()

    @property
    def voters(self) -> tuple[MemberId, ...]:
        """All member ids: a new cluster has no learners."""
        return tuple(member.id for member in self.members)

    @property
    def conf_state(self) -> ConfState:
        """The raft configuration of the new cluster."""
        return ConfState(voters=self.voters)

    def member(self, name: str) -> Member:
        """The member of this name. Raises `MembershipInvalid`."""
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
    """The cluster that `name=url,name=url,...` describes. Raises `MembershipInvalid`."""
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
    """Raise `MembershipInvalid` unless `advertised`, a comma-separated list, has exactly the peer URLs of `member`."""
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
    """Refuse member names that cannot be part of a directory's name. Raises `MembershipInvalid`."""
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
    if path or rest.endswith("/") or urlsplit(url).query or urlsplit(url).fragment:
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
