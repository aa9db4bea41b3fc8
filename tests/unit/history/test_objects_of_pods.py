"""What a Pod owns comes and goes with it, so it is neither counted nor followed, also beside a fingerprint of 0.8.0."""

import json
from pathlib import Path

import pytest

from backstay.formats.kubernetes_storage import is_of_pod
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.fingerprint_file import encode_fingerprint, read_fingerprint
from backstay.history.key_loss import has_lost_keys
from backstay.history.mass_deletion import revision_before_deletion
from backstay.snapshot.opened import open_file
from backstay.sources.stored import StoredSource
from tests.support.backups.sample_repository import Cluster

POD = {"apiVersion": "v1", "kind": "Pod", "name": "web"}
ENDPOINTS = [b"/registry/cilium.io/ciliumendpoints/shop/%d" % number for number in range(100)]
SETTINGS = [b"/registry/configmaps/shop/%d" % number for number in range(10)]


def as_json(*owners: dict[str, str]) -> bytes:
    return json.dumps({"metadata": {"ownerReferences": owners}}).encode()


def as_protobuf(*owners: dict[str, str]) -> bytes:
    def field(number: int, content: bytes) -> bytes:
        return bytes([number << 3 | 2, len(content)]) + content

    references = (field(13, field(1, one["kind"].encode()) + field(5, one["apiVersion"].encode())) for one in owners)
    return b"k8s\0" + field(2, field(1, b"".join(references)))


def shop() -> Cluster:
    cluster = Cluster()
    for key in (*SETTINGS, *ENDPOINTS):
        cluster.put(key, as_json(POD) if key in ENDPOINTS else as_json())
    return cluster


def stored_fingerprint(cluster: Cluster, file: Path, *, is_old: bool = False) -> Fingerprint:
    with open_file(cluster.file(file.with_suffix(".db"))) as store:
        header, *tables = encode_fingerprint(fingerprint_of(store))
    fields = {name: value for name, value in json.loads(header).items() if not (is_old and name == "of_pods")}
    file.write_bytes(b"".join([json.dumps(fields).encode(), b"\n", *tables]))
    with file.open("rb") as opened:
        return read_fingerprint(opened)


@pytest.mark.parametrize(
    ("owners", "goes"),
    [([POD], True), ([], False), ([POD, {**POD, "kind": "Node"}], False), ([{**POD, "apiVersion": "a.io/v1"}], False)],
)
def test_an_object_goes_with_a_pod_if_it_has_no_other_owner(owners: list[dict[str, str]], goes: bool) -> None:
    assert (is_of_pod(as_json(*owners)), is_of_pod(as_protobuf(*owners))) == (goes, goes)


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize(("deleted", "is_loss"), [([], False), (ENDPOINTS[2:], False), (SETTINGS[2:], True)])
def test_scaling_down_is_no_loss_and_many_pods_hide_none(
    deleted: list[bytes], is_loss: bool, is_old: bool, tmp_path: Path
) -> None:
    cluster = shop()
    before = stored_fingerprint(cluster, tmp_path / "before", is_old=is_old)
    for key in deleted:
        cluster.delete(key)
    after = stored_fingerprint(cluster, tmp_path / "after")
    assert has_lost_keys(after, before, 0.5) == is_loss
    with open_file(tmp_path / "after.db") as store:
        assert (revision_before_deletion(StoredSource(store), after, before.revision, 0.5) is not None) == is_loss


def test_they_need_not_come_back_and_the_number_for_other_hosts_stays_as_released(tmp_path: Path) -> None:
    state = stored_fingerprint(shop(), tmp_path / "state")
    assert {folder.resource for _, folder in state.keys.followed_keys()} == {"configmaps"}
    assert state.counted_keys == len(SETTINGS) + len(ENDPOINTS)
