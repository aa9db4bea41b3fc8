"""A deleted object is related to a selection only if a selected object refers to it."""

from types import SimpleNamespace
from typing import Any

import pytest

from backstay.kube.restore.related_objects import referred_objects
from backstay.kube.values import Identity, JsonObject


def stored(group: str, kind: str, namespace: str, name: str, json: JsonObject | None = None) -> Any:
    identity = Identity(group, "v1", f"{kind.lower()}s", kind, namespace, name)
    return SimpleNamespace(key=str(identity).encode(), identity=identity, json=json or {})


INSTANCE = stored("db.example.com", "Instance", "", "db", {"spec": {"providerConfigRef": {"name": "cloud"}}})
CANDIDATES = [
    INSTANCE,
    stored("db.example.com", "ProviderConfig", "", "cloud"),
    stored("gateway.example.com", "GatewayClass", "", "public"),
    stored("gateway.example.com", "Gateway", "edge", "public"),
    stored("cert-manager.io", "ClusterIssuer", "", "acme"),
    stored("", "Secret", "pay", "token"),
    stored("", "Namespace", "", "pay"),
    stored("rbac.authorization.k8s.io", "ClusterRoleBinding", "", "admin"),
    stored("admissionregistration.k8s.io", "ValidatingAdmissionPolicy", "", "strict"),
    stored("rbac.authorization.k8s.io", "ClusterRole", "", "chart", {"metadata": {"annotations": {
        "meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop",
    }}}),
]  # fmt: skip
RELEASE = {"namespace": "shop", "labels": {"owner": "helm", "name": "web", "version": "1"}}


@pytest.mark.parametrize(
    ("selected", "kinds"),
    [
        ({"spec": {"resourceRef": {"kind": "Instance", "name": "db"}}}, ["Instance", "ProviderConfig"]),
        ({"spec": {"resourceRef": {"kind": "Other", "name": "db"}}}, []),
        ({"spec": {"gatewayClassName": "public"}}, ["GatewayClass"]),
        ({"spec": {"parentRefs": [{"name": "public", "namespace": "edge"}]}}, ["Gateway"]),
        ({"metadata": {"annotations": {"cert-manager.io/cluster-issuer": "acme"}}}, ["ClusterIssuer"]),
        ({"spec": {"secretRef": {"name": "token", "namespace": "pay"}}}, ["Secret"]),
        ({"spec": {"secretRef": {"name": "token"}}}, []),
        ({"data": {"motto": "db"}, "spec": {"containers": [{"name": "db"}]}}, []),
        ({"spec": {"bindingRef": {"kind": "ClusterRoleBinding", "name": "admin"}}}, []),
        ({"spec": {"validatingAdmissionPolicyName": "strict"}}, []),
        ({"kind": "Secret", "metadata": RELEASE}, ["ClusterRole"]),
    ],
)
def test_only_references_relate_objects(selected: JsonObject, kinds: list[str]) -> None:
    assert [obj.identity.kind for obj in referred_objects([selected], CANDIDATES)] == kinds
