"""A cluster with a simulated Kubernetes operator and webhooks, which run as threads of the test.

    Tenant acme (no namespace) -> Database orders -> Secret, PVC, StatefulSet

The operator creates any missing children of a new owner, with a new password and an empty PVC. One loopback server acts
as the Database conversion webhook, both admission webhooks and an aggregated API. The API server reaches it through a
Service.
"""

import base64
import http.client
import http.server
import json
import secrets
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import trustme

from tests.support.kubernetes import kubernetes_shop
from tests.support.kubernetes.kubernetes_api import KubernetesApi, Refused
from tests.support.kubernetes.operator_cluster import SHOP, Json, Name, OperatorCluster, made, selecting, wait_for

SYSTEM, GROUP = "operator-system", "example.test"
DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
TENANT: Name = (f"tenants.{GROUP}", "", "acme")
DATABASE: Name = (f"databases.{GROUP}", SHOP, "orders")
DEFINITION: Name = (DEFINITIONS, "", DATABASE[0])
SERVICE: Name = ("services", SYSTEM, "hooks")
WEBHOOKS: list[Name] = [
    (f"{sort}webhookconfigurations.admissionregistration.k8s.io", "", "hooks") for sort in ("validating", "mutating")
]
_WATCHED = (
    "namespaces", "services", "secrets", "configmaps", "persistentvolumes", "persistentvolumeclaims", "pods", "deployments.apps",
    "replicasets.apps", "statefulsets.apps", "controllerrevisions.apps", DEFINITIONS, TENANT[0], DATABASE[0],
    *(name[0] for name in WEBHOOKS),
)  # fmt: skip
_CHECKED = {"annotations": {f"{GROUP}/checked": "yes"}}
"""The annotation that the mutating webhook adds. Some objects may be created while the webhook configuration is
missing, so the test sets the annotation on them itself.
"""
CLAIM = {"accessModes": ["ReadWriteOnce"], "storageClassName": "manual", "resources": {"requests": {"storage": "1Gi"}}}


class Webhooks(http.server.ThreadingHTTPServer):
    """The webhook server. It closes each connection, so that the API server has to resolve the Service for every call."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.refused_label = ""
        """The label that causes the validating webhook to reject a new object."""
        authority, context = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        authority.issue_cert(f"{SERVICE[2]}.{SYSTEM}.svc").configure_cert(context)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.client_config = {
            "caBundle": base64.b64encode(authority.cert_pem.bytes()).decode(),
            "service": {"namespace": SYSTEM, "name": SERVICE[2], "port": self.server_port},
        }

    def review(self, path: str, request: Json) -> Json:
        if "desiredAPIVersion" in request:
            converted = [{**each, "apiVersion": request["desiredAPIVersion"]} for each in request["objects"]]
            return {"result": {"status": "Success"}, "convertedObjects": converted}
        metadata = request["object"]["metadata"]
        if path.startswith("/mutating"):
            annotations = metadata.get("annotations", {}) | _CHECKED["annotations"]
            patch = json.dumps([{"op": "add", "path": "/metadata/annotations", "value": annotations}])
            return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
        is_allowed = self.refused_label not in metadata.get("labels", {})
        return {"allowed": is_allowed, "status": {"code": 500, "message": f"the label {self.refused_label} is retired"}}


class _Handler(http.server.BaseHTTPRequestHandler):
    server: Webhooks

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        self._answer({**review, "response": {"uid": request["uid"], **self.server.review(self.path, request)}})

    def do_GET(self) -> None:
        version = self.path.removeprefix("/apis/").partition("?")[0]
        listed = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": []}
        self._answer(listed, 200 if version.startswith("metrics.") else 404)

    def _answer(self, body: Json, status: int = 200) -> None:
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *arguments: Any) -> None:
        pass


class DatabaseCluster(OperatorCluster):
    """A test cluster whose `state` only covers the resource types relevant to the operator and its webhooks."""

    def __init__(self, api: KubernetesApi, webhooks: Webhooks) -> None:
        super().__init__(api)
        self.webhooks = webhooks

    def fill(self) -> None:
        self._discover()
        for each in self._objects():
            self.create(each)
        claim = ("persistentvolumeclaims", SHOP, "orders")
        wait_for(lambda: self.state().get(claim, {}).get("status", {}).get("phase") == "Bound", "no operator runs")

    def state(self, resources: tuple[str, ...] = _WATCHED) -> dict[Name, Json]:
        return super().state(resources)

    def without_databases(self) -> dict[Name, Json]:
        """Return the cluster's objects except Databases, which cannot be read without the conversion webhook."""
        return self.state(tuple(resource for resource in _WATCHED if resource != DATABASE[0]))

    def switch_definition(self) -> None:
        """Switch the storage version of the Database CRD. The API server then drops its cache and needs the conversion
        webhook for every list request.
        """

        def switch(found: Json) -> None:
            for version in found["spec"]["versions"]:
                version["storage"] = not version["storage"]

        self.change(DEFINITION, switch)

    def switch_storage_version(self) -> None:
        """Switch the storage version and rewrite the `orders` Database in that version. Other Databases keep their
        stored version.
        """

        def is_rewritten() -> bool:
            self.change(DATABASE, lambda found: None)  # The API server only writes if the stored bytes change.
            return bool(self.api.read(self.path(DATABASE))["metadata"]["resourceVersion"] != before)

        self.change(DATABASE, lambda found: None)
        before = self.api.read(self.path(DATABASE))["metadata"]["resourceVersion"]
        self.switch_definition()
        wait_for(is_rewritten, "the server keeps the old storage version")

    def _objects(self) -> Iterator[Json]:
        yield made("v1", "Namespace", SYSTEM)
        address = {"type": "ExternalName", "externalName": "localhost"}
        yield made("v1", "Service", SERVICE[2], {"namespace": SYSTEM}, spec=address)
        yield made("v1", "Namespace", SHOP)
        yield _definition("Tenant", scope="Cluster")
        webhook = {"conversionReviewVersions": ["v1"], "clientConfig": self.webhooks.client_config}
        databases = _definition("Database", conversion={"strategy": "Webhook", "webhook": webhook})
        versions = databases["spec"]["versions"]
        versions.append({**versions[0], "name": "v1beta1", "storage": False})
        yield databases
        for sort in ("Validating", "Mutating"):
            yield made(
                "admissionregistration.k8s.io/v1",
                f"{sort}WebhookConfiguration",
                "hooks",
                webhooks=[self._webhook(sort)],
            )
        disk = {"capacity": {"storage": "1Gi"}, "csi": {"driver": f"disk.{GROUP}", "volumeHandle": "orders"}}
        held = {"claimRef": {"namespace": SHOP, "name": "orders"}, "storageClassName": "manual"}
        yield made("v1", "PersistentVolume", "orders", spec={**disk, **held, "accessModes": CLAIM["accessModes"]})
        yield made(f"{GROUP}/v1", "Database", "by-hand", _CHECKED, spec={})
        yield made(f"{GROUP}/v1", "Tenant", TENANT[2], spec={})
        yield made("v1", "ConfigMap", "settings", _CHECKED, data={"a": "1"})
        yield made("v1", "PersistentVolumeClaim", "cache", spec={**CLAIM, "storageClassName": "none"})
        yield made("apps/v1", "Deployment", "web", spec={**selecting("web"), "progressDeadlineSeconds": 86400})

    def _webhook(self, sort: str) -> Json:
        client = self.webhooks.client_config
        rule = {"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["configmaps", "secrets", "databases"]}
        return {
            "name": f"{sort.lower()}.{GROUP}",
            "rules": [{**rule, "operations": ["CREATE"]}],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": SHOP}},
            "matchConditions": [{"name": "own", "expression": "request.name != 'kube-root-ca.crt'"}],
            "clientConfig": {**client, "service": {**client["service"], "path": f"/{sort.lower()}"}},  # type: ignore[dict-item]
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
        }


def _definition(kind: str, **spec: object) -> Json:
    definition, plural = kubernetes_shop.definition(), f"{kind.lower()}s"
    definition["metadata"]["name"] = f"{plural}.{GROUP}"
    definition["spec"] |= {"names": {"plural": plural, "kind": kind}, **spec}
    return definition


def _children(owner: Json) -> Iterator[tuple[str, Json]]:
    if owner["kind"] == "Tenant":
        database = {"apiVersion": f"{GROUP}/v1", "kind": "Database", "spec": {"key": secrets.token_hex(4)}}
        yield f"/apis/{GROUP}/v1/namespaces/{SHOP}/databases", database
    elif owner["metadata"]["name"] == DATABASE[2]:
        yield f"/api/v1/namespaces/{SHOP}/secrets", {"stringData": {"password": secrets.token_hex(8)}}
        yield f"/api/v1/namespaces/{SHOP}/persistentvolumeclaims", {"spec": CLAIM}
        spec = {**selecting("orders"), "minReadySeconds": secrets.randbelow(10_000) + 1}
        yield f"/apis/apps/v1/namespaces/{SHOP}/statefulsets", {"spec": spec}


def _operate(api: KubernetesApi, plural: str, stop: threading.Event) -> None:
    seen = set()
    while not stop.wait(0.1):
        with suppress(Refused, OSError, http.client.HTTPException):  # The CRD or its webhook may have been deleted.
            for event in api.watch(f"/apis/{GROUP}/v1/{plural}", ""):
                owner = event["object"]
                metadata = owner["metadata"]
                if event["type"] != "ADDED" or metadata["uid"] in seen or "deletionTimestamp" in metadata:
                    continue
                reference = {name: (owner | metadata)[name] for name in ("apiVersion", "kind", "name", "uid")}
                own = {"name": DATABASE[2], **_CHECKED, "ownerReferences": [{**reference, "controller": True}]}
                for path, child in _children(owner):
                    try:
                        api.create(f"{path}?fieldManager=database-operator", {**child, "metadata": own})
                    except Refused as refused:
                        if refused.status != 409:
                            raise
                seen.add(metadata["uid"])


@contextmanager
def database_cluster(api: KubernetesApi) -> Iterator[DatabaseCluster]:
    """Start the operator and its webhooks, and populate the cluster."""
    stop, webhooks = threading.Event(), Webhooks()
    threads = [threading.Thread(target=_operate, args=(api, plural, stop)) for plural in ("tenants", "databases")]
    threads.append(threading.Thread(target=webhooks.serve_forever))
    for thread in threads:
        thread.start()
    try:
        with api.kept_open() as session:
            cluster = DatabaseCluster(session, webhooks)
            cluster.fill()
            yield cluster
    finally:
        stop.set()
        webhooks.shutdown()
        webhooks.server_close()
        for thread in threads:
            thread.join()
