"""Objects of OpenShift's own types, which stand in etcd as protobuf like those of Kubernetes."""

from pathlib import Path

from backstay.formats.mvcc import KeyValue
from backstay.formats.protowire import bytes_field, int_field
from backstay.kube.decode import ObjectDecoder
from backstay.kube.keys import Layout
from backstay.kube.objects import open_objects
from backstay.kube.release import Release
from backstay.sources.open import open_direct
from tests.unit.kube.kubernetes_values import envelope, metadata, pod, write_store

META = bytes_field(1, bytes_field(1, b"web") + bytes_field(3, b"shop"))


def decoded(key: bytes, api_version: bytes, kind: bytes, body: bytes) -> dict[str, object]:
    """What is printed of an object with this message."""
    value = b"k8s\0" + bytes_field(1, bytes_field(1, api_version) + bytes_field(2, kind)) + bytes_field(2, META + body)
    found = ObjectDecoder(Layout(), Release(1, 34)).decode(KeyValue(key, 5, 5, 1, value))
    assert found.problem is None
    assert found.json is not None
    return found.json


def test_a_route_has_the_names_of_its_fields() -> None:
    spec = bytes_field(1, b"shop.example") + bytes_field(3, bytes_field(1, b"Service") + bytes_field(2, b"web"))
    route = decoded(b"/openshift.io/routes/shop/web", b"route.openshift.io/v1", b"Route", bytes_field(2, spec))
    assert route["apiVersion"] == "route.openshift.io/v1"
    assert route["spec"] == {"host": "shop.example", "to": {"kind": "Service", "name": "web", "weight": None}}


def test_a_list_that_is_stored_as_a_message_is_a_list() -> None:
    triggers = bytes_field(1, bytes_field(1, b"ConfigChange"))
    spec = bytes_field(2, triggers) + int_field(3, 2)
    config = decoded(
        b"/openshift.io/deploymentconfigs/shop/web", b"apps.openshift.io/v1", b"DeploymentConfig", bytes_field(2, spec)
    )
    assert isinstance(config["spec"], dict)
    assert config["spec"]["triggers"] == [{"type": "ConfigChange"}]
    assert config["spec"]["replicas"] == 2


def test_objects_of_openshift_are_found_wherever_they_stand_among_those_of_kubernetes(tmp_path: Path) -> None:
    writes = [(b"/kubernetes.io/pods/default/%d" % number, pod(str(number))) for number in range(2000)]
    route = envelope("route.openshift.io/v1", "Route", metadata("web", "shop"))
    writes.insert(1000, (b"/openshift.io/routes/shop/web", route))
    with open_objects(open_direct(str(write_store(tmp_path / "a.db", writes)))) as objects:
        assert [each.identity.name for each in objects.objects() if each.identity.resource == "routes"] == ["web"]
