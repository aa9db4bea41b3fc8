"""Request routing and handling for the read-only Kubernetes API."""

import functools
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple

from backstay import errors
from backstay.kube.objects import Choice, Objects
from backstay.kube.printers.columns import part
from backstay.kube.printers.field_selectors import FieldSelector, read_field_selector
from backstay.kube.printers.label_selectors import read_label_selector
from backstay.kube.printers.selectors import Selectors
from backstay.kube.read_only_api import access, events
from backstay.kube.read_only_api.discovery import AGGREGATED, Discovery, ServedType
from backstay.kube.read_only_api.pages import Pages
from backstay.kube.read_only_api.representations import Form, Representation, form_of
from backstay.kube.read_only_api.request_info import RequestInfo, read_path
from backstay.kube.read_only_api.status import Failure, unknown_path
from backstay.kube.redaction import redact
from backstay.kube.release import SHELL_BUILD, Release
from backstay.kube.safe_access import mappings, text
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.values import JsonObject
from backstay.runtime.clock import Clock
from backstay.server.http.messages import Request

JSON = "application/json"

_Query = Mapping[str, str]
_YES = ("true", "True", "1")
_LONGEST_NUMBER = 9
_PLAIN = {"/healthz": b"ok", "/livez": b"ok", "/readyz": b"ok", "/openapi/v2": b""}
"""The response bodies of the non-JSON endpoints.

`/openapi/v2` returns an empty document because kubectl fetches the schemas before a write. An error at that stage would
hide the message that explains why writes are rejected.
"""


class Answer(NamedTuple):
    """A non-streaming HTTP response."""

    body: JsonObject | bytes
    warnings: Sequence[str] = ()
    code: HTTPStatus = HTTPStatus.OK
    media_type: str = JSON


class Watch(NamedTuple):
    """The response to a watch request.

    After the initial events are sent, the connection stays idle for `seconds`. If `seconds` is 0, it stays open until
    the client disconnects.
    """

    events: Sequence[JsonObject]
    warnings: Sequence[str]
    seconds: int


class Api:
    """A read-only Kubernetes API for one revision of a source. It must be called from a single thread because sources
    are not thread-safe.
    """

    def __init__(self, objects: Objects, clock: Clock, *, show_secrets: bool) -> None:
        # Pin the revision so that responses stay consistent while a running etcd changes.
        self._objects = objects.at(objects.revision)
        self._clock, self._show_secrets = clock, show_secrets
        self._pages = Pages(self._objects, show_secrets=show_secrets)

    def answer(self, request: Request, body: bytes) -> Answer | Watch:
        """Handle an authenticated request and return the response."""
        try:
            try:
                self._objects.source.require_unchanged()
                return self._answer(request, body)
            except errors.BackstayError as problem:
                message = "; ".join(filter(None, (problem.what, problem.why)))
                raise Failure(HTTPStatus.INTERNAL_SERVER_ERROR, message) from problem
        except Failure as failure:
            return Answer(failure.status, code=failure.code)

    @functools.cached_property
    def _discovery(self) -> Discovery:
        return Discovery(self._objects)

    def _answer(self, request: Request, body: bytes) -> Answer | Watch:
        info, accept = read_path(request.path), request.headers.get("accept", "")
        is_reading = request.method in ("GET", "HEAD")
        if info is None or not info.resource:
            if not is_reading:
                raise Failure(HTTPStatus.FORBIDDEN, access.READ_ONLY)
            if request.path in ("/api", "/apis") and AGGREGATED in accept.split(","):
                return Answer(self._discovery.aggregated(request.path), media_type=AGGREGATED)
            return self._about(request.path) if info is None else Answer(self._discovery.document(request.path, info))
        if any(name.startswith("impersonate-") for name in request.headers):
            raise Failure(HTTPStatus.FORBIDDEN, access.NO_IMPERSONATION)
        form = form_of(accept)
        why = self._refusal("get" if is_reading else "create", info)
        if why == access.SECRETS_HIDDEN and form is Form.WHOLE:
            refused = Failure(HTTPStatus.FORBIDDEN, why)
            return Answer(refused.status, [access.NOT_MISSING], refused.code)
        if why and why != access.SECRETS_HIDDEN:
            raise Failure(HTTPStatus.FORBIDDEN, why)
        served = self._discovery.find(info)
        if info.subresource not in ("", "status") or (is_reading and served.resource in access.REVIEWS):
            raise unknown_path()
        if not is_reading:
            reviewed = access.review(served.resource, body, self._objects.resources, show_secrets=self._show_secrets)
            return Answer(reviewed, code=HTTPStatus.CREATED)
        return self._read(info, served, form, {name: values[-1] for name, values in request.query.items()})

    def _refusal(self, verb: str, info: RequestInfo) -> str:
        return access.refusal(verb, info.group, info.resource, info.subresource, show_secrets=self._show_secrets)

    def _about(self, path: str) -> Answer:
        """Handle the version, health and OpenAPI endpoints."""
        path = path.rstrip("/")
        if path == "/version":
            return Answer(_version(self._objects.release))
        if path == "/openapi/v3":
            # Return a warning instead of an error, because `kubectl explain` does not show the message of an error
            # response.
            return Answer({"paths": {}}, [access.NO_SCHEMAS])
        if path not in _PLAIN:
            raise unknown_path()
        return Answer(_PLAIN[path], media_type="text/plain")

    def _read(self, info: RequestInfo, served: ServedType, form: Form, query: _Query) -> Answer | Watch:
        include = query.get("includeObject", "Metadata")
        if include == "Object" and self._refusal("get", info):
            include = "Metadata"
        shown = Representation(form, served, self._objects, self._clock.now(), include)
        if info.name:
            page = self._pages.one(served.stored, info.namespace, info.name)
            return Answer(shown.single(page.objects[0]), page.warnings)
        if query.get("watch") in _YES:
            return self._watch(info, served, shown, query)
        revision = str(self._objects.revision)
        if query.get("resourceVersionMatch") == "Exact" and query.get("resourceVersion") != revision:
            raise Failure(HTTPStatus.GONE, f"only the resource version {revision} is served")
        position, limit = _number(query, "continue"), _number(query, "limit")
        page = self._pages.page(served.stored, info.namespace, self._selectors(query, served), position, limit)
        more = {"continue": str(page.next_position)} if page.next_position else {}
        return Answer(shown.listed(page.objects, {"resourceVersion": revision, **more}), page.warnings)

    def _watch(self, info: RequestInfo, served: ServedType, shown: Representation, query: _Query) -> Watch:
        """Handle a watch request. If the client has not listed the objects first, they are sent as initial `ADDED` events."""
        seconds, asked = _number(query, "timeoutSeconds"), query.get("sendInitialEvents")
        if not (query.get("resourceVersion", "") in ("", "0") if asked is None else asked in _YES):
            return Watch((), (), seconds)
        page = self._pages.page(served.stored, info.namespace, self._selectors(query, served))
        added = [{"type": "ADDED", "object": shown.single(each)} for each in page.objects if each.json is not None]
        if asked is not None:
            end = {"resourceVersion": str(self._objects.revision), "annotations": {"k8s.io/initial-events-end": "true"}}
            added.append({"type": "BOOKMARK", "object": shown.without_content(end)})
        return Watch(added, page.warnings, seconds)

    def _selectors(self, query: _Query, served: ServedType) -> Selectors:
        try:
            labels = read_label_selector(query.get("labelSelector", ""))
            fields = read_field_selector(query.get("fieldSelector", ""))
        except errors.FormatError as problem:
            raise Failure(HTTPStatus.BAD_REQUEST, problem.what) from problem
        if served.resource.group == events.GROUP:
            fields = events.core_selector(fields)
        require_fields(fields, served.stored, self._objects)
        return Selectors(labels, fields)


def _version(release: Release) -> JsonObject:
    """Return the `/version` response.

    A backup does not record the API server's build details, but typed clients require every field, so placeholders are
    used.
    """
    major, minor = release
    return {
        "major": str(major),
        "minor": str(minor),
        "gitVersion": f"v{major}.{minor}.0{SHELL_BUILD}",
        "buildDate": "1970-01-01T00:00:00Z",
        **dict.fromkeys(("gitCommit", "gitTreeState", "goVersion", "compiler", "platform"), "unknown"),
    }


def _number(query: _Query, name: str) -> int:
    written = query.get(name) or "0"
    if not written.isdecimal() or len(written) > _LONGEST_NUMBER:
        raise Failure(HTTPStatus.BAD_REQUEST, f"{written!r} is not a valid value of {name}")
    return int(written)


def require_fields(selector: FieldSelector, served: ServedType, objects: Objects) -> None:
    """Reject a field selector that uses an unknown field, by raising `Failure` with the API server's message. A field
    is unknown if it is neither in the type's schema nor in any object of that type.

    Without this check, the request would return an empty list, which looks like a valid result.
    """
    message = message_name(served.api_version, served.resource.kind)
    for term in selector.terms:
        path = term.places[0]
        if term.path in ("metadata.name", "metadata.namespace") or _has_field(message, path, objects.release):
            continue
        if f".{term.path}" in _declared_fields(served, objects):
            continue
        if all(part(redact(obj).json, *path) is None for obj in objects.objects(Choice(served.resource))):
            raise Failure(HTTPStatus.BAD_REQUEST, f"field label not supported: {term.path}")


def _has_field(name: str, path: Sequence[str], release: Release) -> bool:
    message = shipped_table().find(name)
    if message is None or not path:
        return message is None and not path
    fields = (field for field in message.fields(release) if field.json == path[0] and not field.is_repeated)
    return any(len(path) == 2 if field.is_map else _has_field(field.type, path[1:], release) for field in fields)


def _declared_fields(served: ServedType, objects: Objects) -> list[str]:
    definition = objects.get(objects.find("customresourcedefinitions"), served.resource.group_resource)
    versions = mappings(definition.json, "spec", "versions") if definition is not None else ()
    return [text(field, "jsonPath") for version in versions for field in mappings(version, "selectableFields")]
