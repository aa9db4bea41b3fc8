"""Query a member through its peer port, as other members do. This works even if the member accepts clients only from
its own host.
"""

import json
import ssl
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from backstay.errors import FormatError
from backstay.etcd.connection_options import Credentials
from backstay.formats.membership import Member, member_from_fields
from backstay.https.connection import HTTP_FAILURES, http_connection
from backstay.https.request import LARGEST_ANSWER
from backstay.https.tls import client_context

_SECONDS = 1.5
_HASH_SECONDS = 10.0
_FAILURES = (*HTTP_FAILURES, FormatError, ValueError, KeyError, TypeError, AttributeError)


class PeerAnswer(NamedTuple):
    """The cluster information returned by a member's peer API.

    `serves` indicates whether linearizable reads work. It is `None` for etcd 3.4, whose peer API cannot test this.
    """

    cluster_id: int
    members: tuple[Member, ...]
    serves: bool | None


class PeerHash(NamedTuple):
    """A member's HashKV at `revision`. `revision` is 0 if the member has not reached the requested revision."""

    revision: int
    compact_revision: int = -1
    hash: int = 0


class _Response(NamedTuple):
    status: int
    body: bytes
    cluster_id: str


def ask_peer(url: str, credentials: Credentials) -> PeerAnswer | None:
    """Query a member's peer API, or return `None` if it does not respond. `credentials` are the peer credentials of the
    local member.
    """
    try:
        listed = _get(url, "/members", credentials)
        answer = PeerAnswer(int(listed.cluster_id, 16), tuple(map(member_from_fields, json.loads(listed.body))), False)
    except _FAILURES:
        return None
    try:
        status = _get(url, "/downgrade/enabled", credentials).status
    except _FAILURES:
        return answer
    return answer._replace(serves=None if status == 404 else status == 200)


def hash_of_peer(url: str, credentials: Credentials, revision: int) -> PeerHash | None:
    """Request a member's HashKV through its peer API. Return `None` if it does not respond or `revision` has been compacted."""
    try:
        response = _get(url, "/members/hashkv", credentials, {"revision": revision}, _HASH_SECONDS)
        if response.status != 200:
            return PeerHash(0) if b"future revision" in response.body else None
        fields = json.loads(response.body)
        return PeerHash(revision, int(fields.get("compact_revision", 0)), int(fields.get("hash", 0)))
    except _FAILURES:
        return None


def is_version_undecided(url: str, credentials: Credentials) -> bool:
    """Check whether the member reports that the cluster version has not been decided yet. Return false if it does not respond."""
    try:
        return bool(json.loads(_get(url, "/version", credentials).body)["etcdcluster"] == "not_decided")
    except _FAILURES:
        return False


def _get(url: str, path: str, credentials: Credentials, request: Any = None, seconds: float = _SECONDS) -> _Response:
    parts = urlsplit(url)
    tls = _tls(credentials) if parts.scheme == "https" else None
    connection = http_connection(parts.hostname or "", parts.port, timeout=seconds, tls=tls)
    try:
        connection.request("GET", path, json.dumps(request) if request is not None else None)
        response = connection.getresponse()
        return _Response(response.status, response.read(LARGEST_ANSWER), response.getheader("X-Etcd-Cluster-ID", ""))
    finally:
        connection.close()


def _tls(credentials: Credentials) -> ssl.SSLContext:
    context = client_context(credentials.cacert)
    if credentials.cert:
        context.load_cert_chain(credentials.cert, credentials.key or None)
    return context
