"""Authorisation rules for the read-only API, and the access reviews that clients such as `kubectl auth can-i` and k9s
use to query them.

When Secret values are hidden, a request for a complete Secret is denied. Returning the Secret without its values would
be dangerous, because a user might apply it to a cluster.
"""

import json
from collections.abc import Iterable
from http import HTTPStatus

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.kube.envelope import encoding_of, open_envelope
from backstay.kube.read_only_api.status import Failure
from backstay.kube.resources import Resource
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Encoding, JsonObject

USER = "backstay"
READING = ("get", "list", "watch")

_ACCESS, _RULES, _SELF = REVIEWS = (
    Resource("authorization.k8s.io", "selfsubjectaccessreviews", "SelfSubjectAccessReview", False, ""),
    Resource("authorization.k8s.io", "selfsubjectrulesreviews", "SelfSubjectRulesReview", False, ""),
    Resource("authentication.k8s.io", "selfsubjectreviews", "SelfSubjectReview", False, ""),
)
"""The review types, which are the only resources that a client may create. Reviews are queries and are not stored."""

READ_ONLY = (
    "this backup is read-only, so writes are rejected, including the dry-run requests from `kubectl diff`. To "
    "restore objects to a cluster, exit this shell and run `backstay kube restore`"
)
NO_IMPERSONATION = "impersonation (--as) is not supported because RBAC roles are not evaluated when you browse a backup"
NO_SCHEMAS = "schemas are not available from a backup because they are provided by the API server, not stored in etcd"
SECRETS_HIDDEN = (
    "Secret values are hidden, so Secrets can only be listed as a table. To read the values (Helm needs them to read "
    "its releases), start `backstay kube shell` with --show-secrets"
)
NOT_MISSING = "Secrets are hidden without --show-secrets, so they may appear to be missing"
"""A warning that accompanies denied requests for Secrets.

`kubectl describe` ignores the denial and reports the Secret as "not found", but it does print warnings.
"""
_NO_LOGS = "logs are not available from a backup because they are stored on the nodes, not in etcd"
_NOTHING_RUNS = "this is a backup, so there is no running container or node to connect to"
_CONNECTING = ("exec", "attach", "portforward", "proxy")

_SPEC, _RESOURCE_ATTRIBUTES, _NON_RESOURCE_ATTRIBUTES = 2, 1, 2
_ATTRIBUTES = {2: "verb", 3: "group", 5: "resource", 6: "subresource"}
"""The protobuf field numbers of a SelfSubjectAccessReview's attributes. `verb` has the same number in resource and
non-resource attributes.
"""


def refusal(verb: str, group: str, resource: str, subresource: str, *, show_secrets: bool) -> str:
    """Return the reason for denying a request, or an empty string if it is allowed."""
    if subresource == "log":
        return _NO_LOGS
    if subresource in _CONNECTING:
        return _NOTHING_RUNS
    if verb not in READING:
        is_review = any((group, resource) == (each.group, each.resource) for each in REVIEWS)
        return "" if is_review and verb == "create" else READ_ONLY
    is_secret = group in ("", "*") and resource in ("secrets", "*")
    return SECRETS_HIDDEN if is_secret and not show_secrets else ""


def review(kind: Resource, body: bytes, resources: Iterable[Resource], *, show_secrets: bool) -> JsonObject:
    """Respond to a request such as `kubectl auth whoami` or `kubectl auth can-i` (see `REVIEWS`). Raise `Failure` if
    the request is malformed.

    Access is reported as allowed only if the client may read the full objects; being able to list them as a table is
    not enough. Otherwise, k9s would try to list Secrets and would show an empty list when the request is denied.
    """
    answer: JsonObject = {"kind": kind.kind, "apiVersion": f"{kind.group}/v1", "metadata": {}}
    if kind == _SELF:
        return {**answer, "status": {"userInfo": {"username": USER}}}
    if kind == _RULES:
        rules = [
            {"verbs": READING, "apiGroups": [each.group], "resources": [each.resource]}
            for each in resources
            if not each.is_special and not refusal("get", each.group, each.resource, "", show_secrets=show_secrets)
        ]
        return {**answer, "spec": {}, "status": {"resourceRules": rules, "nonResourceRules": [], "incomplete": False}}
    asked = _attributes(body)
    verb, group, resource, subresource = (text(asked, name) for name in _ATTRIBUTES.values())
    why = refusal(verb, group, resource, subresource, show_secrets=show_secrets)
    return {**answer, "spec": {}, "status": {"allowed": not why, "denied": bool(why), "reason": why}}


def _attributes(body: bytes) -> JsonObject:
    """Extract the request attributes from a SelfSubjectAccessReview in JSON or protobuf form."""
    try:
        encoding, body = encoding_of(body)
        if encoding is not Encoding.PROTOBUF:
            spec = mapping(json.loads(body), "spec")
            return mapping(spec, "resourceAttributes") or mapping(spec, "nonResourceAttributes")
        envelope = open_envelope(body)
        parts = _fields(_fields(body[envelope.start : envelope.end]).get(_SPEC, b""))
        fields = _fields(parts.get(_RESOURCE_ATTRIBUTES) or parts.get(_NON_RESOURCE_ATTRIBUTES, b""))
        return {name: fields.get(number, b"").decode() for number, name in _ATTRIBUTES.items()}
    except (ValueError, RecursionError, FormatError) as problem:
        raise Failure(HTTPStatus.BAD_REQUEST, "the body is not a SelfSubjectAccessReview") from problem


def _fields(message: bytes) -> dict[int, bytes]:
    return {number: value for number, _, value in protowire.read_fields(message) if isinstance(value, bytes)}
