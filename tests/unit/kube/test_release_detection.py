"""The detected release is a lower bound."""

from backstay.formats.mvcc import KeyValue
from backstay.formats.protowire import bytes_field
from backstay.kube.objects.release_detection import Evidence, release_of
from backstay.kube.release import OLDEST, Release
from backstay.kube.schema import shipped_table
from tests.support.samples.kubernetes_type_samples import files
from tests.unit.kube.kubernetes_values import envelope


def test_a_renamed_inner_type_is_no_evidence() -> None:
    """1.29 renamed the type of a claim's resources, so each cluster with a claim counted as 1.29 or later."""
    requests = bytes_field(2, bytes_field(1, b"storage") + bytes_field(2, bytes_field(1, b"1Gi")))
    claim = envelope("v1", "PersistentVolumeClaim", bytes_field(2, bytes_field(2, requests)))
    assert release_of([KeyValue(b"/registry/persistentvolumeclaims/shop/data", 1, 1, 1, claim)]) == OLDEST


def test_the_samples_of_a_release_point_to_that_release() -> None:
    found: dict[Release, Evidence] = {}
    for name, value in files().items():
        if name.endswith(".pb"):
            evidence = found.setdefault(Release.parse(name.partition("/")[0]), Evidence(shipped_table()))
            evidence.add(KeyValue(b"/registry/sample", 1, 1, 1, value))
    assert found
    assert {release: evidence.release() for release, evidence in found.items()} == {
        release: release for release in found
    }
