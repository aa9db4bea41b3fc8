"""What the API allows, and the reviews with which clients ask for that beforehand (`kubectl auth can-i`, k9s).

Without the values of Secrets, a Secret is refused and not emptied: somebody might apply the emptied one to a cluster.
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
"""The only types that a client may create. Such an object is a question, and is never stored."""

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
"""`kubectl describe` passes over a refusal, and calls the Secret "not found". It does print a warning."""
_NO_LOGS = "logs are not available from a backup because they are stored on the nodes, not in etcd"
_NOTHING_RUNS = "this is a backup, so there is no running container or node to connect to"
_CONNECTING = ("exec", "attach", "portforward", "proxy")

_SPEC, _RESOURCE_ATTRIBUTES, _NON_RESOURCE_ATTRIBUTES = 2, 1, 2
_ATTRIBUTES = {2: "verb", 3: "group", 5: "resource", 6: "subresource"}
"""The numbers of fields in a SelfSubjectAccessReview. The verb has the same number in both kinds of attributes."""


def refusal(verb: str, group: str, resource: str, subresource: str, *, show_secrets: bool) -> str:
    """Why a request is refused; empty if it is allowed."""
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
    """The answer to one of the `REVIEWS`. Raises `Failure`.

    It is about whole objects. If k9s heard that it may list Secrets, it would take the refusal for an empty list.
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
    """What a SelfSubjectAccessReview asks for. Clients send it as JSON or as protobuf."""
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
