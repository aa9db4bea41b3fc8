"""What is exported is in an API version that the cluster serves, whatever version it was last written in."""

from typing import Any

import pytest

from backstay.kube.export import ExportContext, applicable
from backstay.kube.release import Release
from backstay.kube.schema.versions import is_served
from backstay.kube.values import Identity

NEWEST = Release(1, 37)
BACKEND = {"serviceName": "web", "servicePort": 80}


def exported(api_version: str, kind: str, release: Release = NEWEST, **parts: Any) -> dict[str, Any]:
    identity = Identity(api_version.rpartition("/")[0], "", f"{kind.lower()}s", kind, "shop", "web")
    json = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "web"}, **parts}
    found = applicable(identity, json, ExportContext(release=release))
    del found["kind"], found["metadata"]
    return found


def test_a_slice_of_endpoints_is_applied_in_the_version_that_every_server_has() -> None:
    topology = {
        "topology.kubernetes.io/zone": "a",
        "kubernetes.io/hostname": "node-1",
        "topology.kubernetes.io/region": "r",
    }
    endpoint = {"addresses": ["192.0.2.1"], "conditions": {"ready": True}}
    found = exported(
        "discovery.k8s.io/v1beta1", "EndpointSlice", Release(1, 30), addressType="IPv4",
        endpoints=[{**endpoint, "topology": topology}], ports=[{"port": 80}],
    )  # fmt: skip
    assert found == {
        "apiVersion": "discovery.k8s.io/v1", "addressType": "IPv4", "ports": [{"port": 80}],
        "endpoints": [{**endpoint, "zone": "a", "nodeName": "node-1"}],
    }  # fmt: skip


def test_an_old_ingress_names_its_services_as_the_stable_version_does() -> None:
    spec = {
        "backend": BACKEND,
        "rules": [{"host": "a.example", "http": {"paths": [{"path": "/", "backend": BACKEND}]}}],
    }
    found = exported("extensions/v1beta1", "Ingress", spec=spec)
    service = {"service": {"name": "web", "port": {"number": 80}}}
    path = {"path": "/", "pathType": "ImplementationSpecific", "backend": service}
    rules = [{"host": "a.example", "http": {"paths": [path]}}]
    assert found == {"apiVersion": "networking.k8s.io/v1", "spec": {"defaultBackend": service, "rules": rules}}


def test_a_budget_for_no_pod_does_not_become_one_for_all() -> None:
    found = exported("policy/v1beta1", "PodDisruptionBudget", spec={"minAvailable": 1, "selector": {}})
    assert found["apiVersion"] == "policy/v1"
    assert found["spec"]["selector"]["matchExpressions"][0]["operator"] == "Exists"


@pytest.mark.parametrize(
    ("stored", "kind", "release", "spec", "served"),
    [
        ("resource.k8s.io/v1beta2", "ResourceClaim", "1.37", {"devices": {"config": [{"opaque": {"parameters": {"a": 1}}}]}}, "v1"),
        ("resource.k8s.io/v1beta2", "ResourceClaim", "1.33", {"devices": {}}, "v1beta2"),
        ("resource.k8s.io/v1alpha2", "ResourceClaim", "1.37", {"resourceClassName": "a"}, "v1alpha2"),
        ("autoscaling/v2beta2", "HorizontalPodAutoscaler", "1.30", {"maxReplicas": 3}, "v2"),
        ("autoscaling/v2beta1", "HorizontalPodAutoscaler", "1.30", {"metrics": [{"pods": {"metricName": "x"}}]}, "v2beta1"),
        ("autoscaling/v1", "HorizontalPodAutoscaler", "1.30", {"maxReplicas": 3}, "v1"),
        ("example.com/v1beta1", "Widget", "1.37", {}, "v1beta1"),
    ],
)  # fmt: skip
def test_a_version_is_replaced_only_by_an_equivalent_version(
    stored: str, kind: str, release: str, spec: dict[str, Any], served: str
) -> None:
    found = exported(stored, kind, Release.parse(release), spec=spec)
    assert found == {"apiVersion": f"{stored.partition('/')[0]}/{served}", "spec": spec}


def test_times_at_which_nothing_was_created_are_left_out_wherever_a_template_stands() -> None:
    disks = [{"metadata": {"name": "root", "creationTimestamp": None}, "spec": {"size": None}}]
    found = exported("example.com/v1", "Machine", spec={"disks": disks})
    assert found["spec"] == {"disks": [{"metadata": {"name": "root"}, "spec": {"size": None}}]}


@pytest.mark.parametrize(
    ("api_version", "kind", "last"),
    [
        ("resource.k8s.io/v1beta2", "DeviceTaintRule", "1.41"),
        ("resource.k8s.io/v1beta2", "ResourceClaim", "1.38"),
        ("certificates.k8s.io/v1beta1", "ClusterTrustBundle", "1.39"),
        ("certificates.k8s.io/v1beta1", "PodCertificateRequest", "1.39"),
        ("policy/v1beta1", "PodSecurityPolicy", "1.24"),
    ],
)
def test_a_version_is_served_up_to_the_release_that_the_sources_of_kubernetes_name(
    api_version: str, kind: str, last: str
) -> None:
    release = Release.parse(last)
    assert is_served(api_version, kind, release)
    assert not is_served(api_version, kind, Release(release.major, release.minor + 1))
