"""A workload counts as managed only if its stored value says so."""

from pathlib import Path

import pytest

from backstay.formats.kubernetes_storage import has_controller
from backstay.kube.objects import Settings, open_objects
from backstay.sources.open import open_direct
from backstay.sources.selection import Selection


def test_the_controllers_of_real_pods_and_jobs_are_those_that_the_api_server_shows() -> None:
    with open_direct(str(Path(__file__).parents[2] / "data/kubernetes/k1.34.4/snapshot.db.xz")) as source:
        objects, seen = open_objects(source, Settings()), set()
        for prefix in (b"/registry/pods/", b"/registry/jobs/"):
            for item in source.items(Selection(prefix)):
                owners = objects.read(item.key).json["metadata"].get("ownerReferences", [])
                assert has_controller(item.value) == any(owner.get("controller") for owner in owners)
                seen.add(has_controller(item.value))
    assert seen == {True, False}


@pytest.mark.parametrize(
    "value", [b"", b"k8s:enc:aescbc:v1:key:\xff", b"k8s\0", b"k8s\0\x12\x7f", b"[]", b'{"metadata": 1}']
)
def test_an_unreadable_value_has_no_known_controller(value: bytes) -> None:
    assert not has_controller(value)
