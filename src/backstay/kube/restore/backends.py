"""Suggest fixes when the API server cannot reach an admission webhook, a conversion webhook or an aggregated API."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import advice
from backstay.kube.api_server import ApiServer
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export.references import Reference, api_service_of, called_services
from backstay.kube.finalizers import is_terminating
from backstay.kube.safe_access import mappings, text

_ADMISSION = re.compile(r'failed calling webhook "([^"]+)"')
_CONVERSION = re.compile(r"conversion webhook for ([\w.-]+)/\w+, Kind=(\w+) failed")
_DISCOVERY = re.compile(r"complete list of server APIs: ([\w.-]+/\w+):")
_WEBHOOKS, _DEFINITIONS, _APIS = "admissionregistration.k8s.io", "apiextensions.k8s.io", "apiregistration.k8s.io"


class Backend(NamedTuple):
    """An unreachable webhook or aggregated API server. `last_resort` describes the operator's option if it cannot be started."""

    title: str
    services: tuple[Reference, ...]
    last_resort: str


def failed_backend(api: ApiServer, text: str, api_version: str = "") -> Backend | None:
    """Identify the unreachable backend from the API server's error message `text`, falling back to the aggregated API
    for `api_version`. Return None if the backend cannot be identified.
    """
    with suppress(errors.ApiForbidden, TypeUnavailable):
        if found := _ADMISSION.search(text):
            return next(_admission_webhooks(api, found[1]), None)
        if found := _CONVERSION.search(text):
            return next(_conversion_webhooks(api, found[1], found[2]), None)
        found = _DISCOVERY.search(text)
        return _aggregated_api(api, found[1] if found else api_version)
    return None


def backend_remedy(api: ApiServer, backend: Backend) -> str:
    """Return advice on how to bring an unreachable backend back into service."""
    start = advice("start the backend of {}", backend.title)
    with suppress(errors.ApiForbidden, TypeUnavailable):
        for service in backend.services:
            namespace = f"/api/v1/namespaces/{service.namespace}"
            if api.get(f"{namespace}/services/{service.name}") is None and not is_terminating(api.get(namespace)):
                start = advice(
                    "{} is missing its {}; restore it with `backstay kube restore SOURCE -n {}`",
                    backend.title, str(service), service.namespace,
                )  # fmt: skip
    return advice("{}, then rerun the command. If the backend cannot be started, {}", start, backend.last_resort)


def _admission_webhooks(api: ApiServer, name: str) -> Iterator[Backend]:
    for resource in ("validatingwebhookconfigurations", "mutatingwebhookconfigurations"):
        for configuration in api.collection(f"/apis/{_WEBHOOKS}/v1/{resource}"):
            if webhooks := [one for one in mappings(configuration, "webhooks") if text(one, "name") == name]:
                yield Backend(
                    title=f"the webhook {name}",
                    services=tuple(called_services(_WEBHOOKS, {"webhooks": webhooks})),
                    last_resort=_by_deleting(
                        f"{resource}/{text(configuration, 'metadata', 'name')}",
                        "the cluster will then admit objects without validation or mutation by these webhooks",
                    ),
                )


def _conversion_webhooks(api: ApiServer, group: str, kind: str) -> Iterator[Backend]:
    for definition in api.collection(f"/apis/{_DEFINITIONS}/v1/customresourcedefinitions"):
        if (text(definition, "spec", "group"), text(definition, "spec", "names", "kind")) == (group, kind):
            yield Backend(
                title=f"the conversion webhook of {text(definition, 'metadata', 'name')}",
                services=tuple(called_services(_DEFINITIONS, definition)),
                last_resort="consider setting the CRD's conversion strategy to None; objects that are written in a "
                "different version may then lose fields",
            )


def _aggregated_api(api: ApiServer, api_version: str) -> Backend | None:
    name = api_service_of(api_version).name
    registration = api.get(f"/apis/{_APIS}/v1/apiservices/{name}") if "/" in api_version else None
    if not (services := tuple(called_services(_APIS, registration or {}))):
        return None
    return Backend(
        title=f"the aggregated API {api_version}",
        services=services,
        last_resort=_by_deleting(f"apiservices/{name}", "this API will then be unavailable"),
    )


def _by_deleting(name: str, consequence: str) -> str:
    return advice(
        "consider deleting {}; {} until you restore it with `backstay kube restore SOURCE {}`",
        name,
        consequence,
        name,
    )
