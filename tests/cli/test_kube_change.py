"""`kube diff`, `lost`, `export`, `audit` and `trace` as typed: what they print, how they end, what they write."""

import json
import re
import stat
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay.cli.app import run
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from tests.support.backups.sample_repository import Cluster
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.harness.peers import Peer
from tests.support.samples import kubernetes_cases
from tests.support.samples.kubernetes_cases import ROOT
from tests.unit.kube.kubernetes_values import write_store

MIXED = ROOT / "k1.37.2-mixed/encryption-3.yaml"


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cases")


@pytest.fixture(scope="module")
def before(directory: Path) -> Path:
    return kubernetes_cases.case("k1.37.2", directory).snapshot


@pytest.fixture(scope="module")
def after(directory: Path) -> Path:
    return kubernetes_cases.case("k1.37.2-disaster", directory).snapshot


def kube(*arguments: object) -> int:
    return run(["kube", *map(str, arguments)], {})


@pytest.mark.parametrize(
    ("options", "is_shown"),
    [((), False), (("-o", "patch"), False), (("-o", "json"), True), (("--show-managed-fields",), True),
     (("--show-managed-fields", "-o", "patch"), True)],
)  # fmt: skip
def test_the_text_of_diff_has_managed_fields_only_on_request(
    options: tuple[str, ...], is_shown: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = []
    for manager in ("helm", "kubectl-edit"):
        metadata = {"name": "prices", "namespace": "shop", "managedFields": [{"manager": manager}]}
        value = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"tea": str(len(manager))}}
        cluster = Cluster()
        cluster.put(b"/registry/configmaps/shop/prices", json.dumps(value).encode())
        files.append(cluster.file(tmp_path / f"{manager}.db"))
    assert kube("diff", *files, "--exit-code", *options) == 1
    out = capsys.readouterr().out
    assert "tea" in out
    assert ("kubectl-edit" in out) == is_shown


def test_diff_shows_what_happened_and_which_fields(
    before: Path, after: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert kube("diff", before, after, "configmaps", "deploy", "-n", "staging", "--ignore-noise") == 0
    lines = capsys.readouterr().out.splitlines()
    assert "~ deployments.apps staging/cart" in lines
    assert "    spec.replicas: 2 -> 0" in lines
    assert "+ configmaps staging/after-the-fact" in lines
    assert "± configmaps staging/settings (deleted and recreated)" in lines
    assert lines[-1] == "1 created, 2 changed, 1 recreated"


def test_diff_of_two_times_of_one_file(after: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("diff", after, "services", "--from", "2214", "-n", "staging", "--ignore-noise", "--exit-code") == 1
    assert "~ services staging/cart" in capsys.readouterr().out
    assert kube("diff", after, "--from", "2214", "--to", "2214", "--exit-code") == 0
    assert capsys.readouterr().out == "no differences\n"
    assert kube("diff", after) == 2


def test_diff_as_json_and_as_a_patch_without_secrets(
    before: Path, after: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert kube("diff", before, after, "secrets", "-n", "staging", "--ignore-noise", "-o", "json") == 0
    (change,) = json.loads(capsys.readouterr().out)
    assert (change["change"], change["name"]) == ("changed", "opaque")
    assert change["fields"] == [
        {"path": "data.user", "before": "<redacted: 5 bytes>", "after": "<redacted: 8 bytes>"}
    ]  # fmt: skip
    assert kube("diff", before, after, "configmaps", "-n", "staging", "--ignore-noise", "-o", "patch") == 0
    patch = capsys.readouterr().out
    assert "--- a/registry/configmaps/staging/plain\n+++ b/registry/configmaps/staging/plain\n" in patch
    assert "--- /dev/null\n+++ b/registry/configmaps/staging/after-the-fact\n" in patch
    assert '-  a: "1"\n' in patch
    assert "\x1b[" not in patch


def test_lost_ends_with_warnings_and_names_volumes(
    before: Path, after: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert kube("lost", "--from", before, "--to", after, "-n", "production") == 3
    out = capsys.readouterr().out
    assert "- deployments.apps production/" in out
    assert "orchid-pv-csi  production/data-0  Retain  csi.example.com vol-1  the volume still exists" in out
    assert re.search(r"^- deployments.apps production/\S+  deleted at or before 20\d\d-\S+Z$", out, re.MULTILINE)
    assert f"to restore: backstay kube restore {before} --missing-in {after} -n production" in out
    assert kube("lost", "--from", before, "--to", before, "-o", "json") == 0
    answer = json.loads(capsys.readouterr().out)
    assert answer["changes"] == []


def test_terminating_objects_and_a_claim_on_its_old_disk_do_not_count_as_lost(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def stored(kind: str, place: str, **metadata: str) -> tuple[bytes, bytes]:
        body = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "a", "namespace": "shop", **metadata}}
        return f"/registry/{place}/a".encode(), json.dumps({**body, "spec": {"volumeName": "a"}}).encode()

    disk = stored("PersistentVolume", "persistentvolumes")
    going = stored("ConfigMap", "configmaps/shop", deletionTimestamp="2026-12-24T10:00:00Z")
    claims = [stored("PersistentVolumeClaim", "persistentvolumeclaims/shop", uid=uid) for uid in ("old", "new")]
    before, after = (
        write_store(tmp_path / "a", [disk, going, claims[0]]),
        write_store(tmp_path / "b", [disk, claims[1]]),
    )
    assert kube("lost", "--from", before, "--to", after, "-o", "json") == 0
    answer = json.loads(capsys.readouterr().out)
    assert (answer["changes"], answer["volumes"], answer["restored"]) == ([], [], 1)


@pytest.mark.slow
def test_export_writes_a_stream_and_reports_omitted_objects(before: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("export", before, "-n", "production", "-o", "-") == 0
    said = capsys.readouterr()
    documents = list(yaml.safe_load_all(said.out))
    assert documents[0]["kind"] == "Namespace"
    kinds = {each["kind"] for each in documents}
    assert {"Deployment", "Widget", "ConfigMap"} <= kinds
    assert not {"Secret", "Event", "EndpointSlice", "ControllerRevision"} & kinds - {"EndpointSlice"}
    assert "it is a Secret (use --show-secrets to export it)" in said.err


def test_export_into_a_directory_appears_whole_or_not_at_all(
    before: Path, after: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    place = tmp_path / "cluster"
    assert kube("export", before, "deployments", "--missing-in", after, "-o", place, "--dry-run") == 0
    assert not place.exists()
    planned = capsys.readouterr().out.splitlines()
    assert kube("export", before, "deployments", "--missing-in", after, "-o", place) == 0
    files = sorted(place.rglob("*.yaml"))
    assert len(files) == len(planned) > 10
    assert files[0].parent.relative_to(place).as_posix() == "85-controllers/01-deployments.apps/production"
    assert stat.S_IMODE(files[0].stat().st_mode) == 0o600
    assert yaml.safe_load(files[0].read_text())["kind"] == "Deployment"
    capsys.readouterr()
    assert kube("export", before, "-o", place) != 0
    assert "exists" in capsys.readouterr().err


@pytest.mark.slow
def test_export_says_how_large_objects_and_those_of_new_kinds_are_applied(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A client-side `kubectl apply` drops `null` values of custom objects."""
    crd = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": True, "storage": True}],
        },
    }  # fmt: skip

    def widget(name: str, size: int, **values: None) -> bytes:
        metadata = {"name": name, "namespace": "shop"}
        spec = {"text": "x" * size, "values": values}
        return json.dumps(
            {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, "spec": spec}
        ).encode()

    store = write_store(
        tmp_path / "db",
        [
            (b"/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com", json.dumps(crd).encode()),
            (b"/registry/example.com/widgets/shop/small", widget("small", 261_000)),
            (b"/registry/example.com/widgets/shop/large", widget("large", 262_000)),
            (b"/registry/example.com/widgets/shop/without", widget("without", 1, ingress=None)),
        ],
    )
    assert kube("export", store, "-o", "-") == 0
    said = capsys.readouterr().err
    assert "apply the output twice" in said
    assert "widgets.example.com shop/large; client-side `kubectl apply` would fail" in said
    assert "widgets.example.com shop/without; client-side `kubectl apply` would drop their null fields" in said
    assert kube("export", store, "-o", tmp_path / "made") == 0
    said = capsys.readouterr().err
    assert f'for stage in {tmp_path}/made/*; do kubectl apply -R -f "$stage"; done' in said
    assert "kubectl apply --server-side" in said
    assert kube("export", store, "crd", "-o", "-") == 0
    assert "apply" not in capsys.readouterr().err


@pytest.mark.slow
def test_audit_ends_as_its_findings_say(before: Path, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("audit", before) == 4
    assert "kube-secret-plain" in capsys.readouterr().out
    upgraded = kubernetes_cases.case("k1.37.2-upgraded", directory).snapshot
    assert kube("audit", upgraded, "-o", "json", "--target-version", "1.37") == 4
    codes = {each["code"] for each in json.loads(capsys.readouterr().out)["findings"]}
    assert {"kube-version-unreadable", "kube-version-not-served"} <= codes


def test_audit_with_the_configuration_of_the_api_server(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    mixed = kubernetes_cases.case("k1.37.2-mixed", directory).snapshot
    assert kube("audit", mixed, "--encryption-config", MIXED, "-o", "json") == 4
    found = {
        (each["code"], each["subject"].partition(" ")[0]) for each in json.loads(capsys.readouterr().out)["findings"]
    }
    assert ("kube-not-encrypted", "configmaps") in found
    assert ("kube-stale-key", "secrets") in found
    assert ("kube-unreadable", "secrets") not in found


def test_audit_names_objects_that_need_an_older_key_of_the_service(
    directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    case = kubernetes_cases.case("k1.37.2-kmsv2", directory)
    kube("audit", case.snapshot, *case.encryption, "-o", "json")
    found = {each["subject"]: each for each in json.loads(capsys.readouterr().out)["findings"]}
    secrets = found["secrets (k8s:enc:kms:v2:testkms)"]
    assert secrets["code"] == "kube-old-kms-key"
    assert "'kek-1' instead of the newest key, 'kek-2'" in secrets["evidence"]
    assert "first-secret-0" not in secrets["evidence"]


def test_a_remedy_that_would_lose_keys_is_refused(
    directory: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    mixed, file = kubernetes_cases.case("k1.37.2-mixed", directory).snapshot, tmp_path / "encryption.yaml"
    assert kube("audit", mixed, "--remedy", file) == 9
    said = capsys.readouterr().err
    assert "k8s:enc:aescbc:v1:" in said and "--encryption-config" in said
    assert not file.exists()
    assert kube("audit", mixed, "--encryption-config", MIXED, "--remedy", file) == 0
    for configuration in (MIXED, file):
        assert kube("dump", mixed, "secrets", "--encryption-config", configuration) == 0
        assert "key-missing" not in capsys.readouterr().out


def test_the_remedy_is_a_file_for_root_only_and_steps_without_its_key(
    before: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "encryption.yaml"
    assert kube("audit", before, "--remedy", file, "--resource", "secrets", "--resource", "cm") == 0
    steps = capsys.readouterr().out
    document = yaml.safe_load(file.read_text())
    (entry,) = document["resources"]
    assert entry["resources"] == ["secrets", "configmaps"]
    key = entry["providers"][0]["secretbox"]["keys"][0]["secret"]
    assert key not in steps
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert "kubectl get configmaps --all-namespaces -o json | kubectl replace -f -" in steps
    assert kube("audit", before, "--remedy", file) != 0


@pytest.mark.parametrize(
    "words",
    [
        ("trace", "DB", "configmap", "a", "-n", "shop"),
        ("history", "DB", "configmap", "a", "-n", "shop"),
        ("get", "DB", "configmap", "-A", "-o", "wide", "--show-labels"),
        ("get", "DB", "configmap", "-A", "-o", "name"),
        ("diff", "DB", "--from", "2"),
        ("diff", "DB", "--from", "2", "-o", "patch"),
        ("search", "DB", "x"),
        ("tree", "DB", "--names"),
        ("top", "DB"),
        ("export", "DB", "-o", "-", "--dry-run"),
        ("lost", "--from", "DB", "--to", "EMPTY"),
    ],
    ids=lambda words: "-".join(words[:1] + words[4:]),
)
def test_nothing_that_is_stored_speaks_to_the_terminal(
    words: tuple[str, ...], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    evil = "x\x1b[2Jy\x07"
    metadata = {
        "name": evil, "namespace": evil, "creationTimestamp": evil, "labels": {evil: evil}, "annotations": {evil: evil},
        "managedFields": [{"manager": evil, "time": evil, "operation": evil, "fieldsV1": {f"f:{evil}": {}}}],
    }  # fmt: skip
    item = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {evil: evil}}
    store = write_store(
        tmp_path / "db",
        [
            (b"/registry/configmaps/shop/a", json.dumps(item).encode()),
            (b"/registry/configmaps/shop/a", json.dumps({**item, "data": {evil: evil * 2}}).encode()),
            (f"/registry/configmaps/{evil}/{evil}".encode(), json.dumps(item).encode()),
        ],
    )
    empty = write_store(tmp_path / "empty", [(b"/registry/a", b"b")])
    assert kube(*({"DB": store, "EMPTY": empty}.get(each, each) for each in words)) in (0, 3)
    said = capsys.readouterr()
    assert "\x1b" not in said.out + said.err and "\x07" not in said.out + said.err
    assert "x" in said.out


def test_trace_tells_a_life_out_of_stored_revisions(after: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert kube("trace", after, "deployment", "cart", "-n", "staging", "-o", "json") == 0
    steps = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(each["kind"], each["event"]) for each in steps[:2]] == [
        ("Deployment", "created"),
        ("ReplicaSet", "created"),
    ]
    assert steps[1]["details"] == ["owned by Deployment cart"]
    assert any(each["details"] == ["replicas 2 -> 0"] for each in steps)
    revisions = [each["revision"] for each in steps]
    assert revisions == sorted(revisions)


def test_a_live_object_is_followed_until_it_is_deleted(
    newest_peer: Peer, start_etcd: StartEtcd, capsys: pytest.CaptureFixture[str]
) -> None:
    etcd = start_etcd(newest_peer)
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        client.kv.put(b"/registry/namespaces/shop", document("Namespace", "shop", "n"))

        def live() -> None:
            wait_for_a_watch(etcd.endpoint)
            client.kv.put(b"/registry/deployments/shop/web", document("Deployment", "web", "d", spec={"replicas": 1}))
            owner = [{"kind": "Deployment", "name": "web", "uid": "d", "apiVersion": "apps/v1"}]
            client.kv.put(b"/registry/replicasets/shop/web-1", document("ReplicaSet", "web-1", "r", owners=owner))
            owner = [{"kind": "ReplicaSet", "name": "web-1", "uid": "r", "apiVersion": "apps/v1"}]
            pod = document("Pod", "web-1-x", "p", owners=owner)
            client.kv.put(b"/registry/pods/shop/web-1-x", pod)
            client.kv.put(b"/registry/pods/shop/other", document("Pod", "other", "o"))
            bound = document("Pod", "web-1-x", "p", owners=owner, spec={"nodeName": "node-1"})
            client.kv.put(b"/registry/pods/shop/web-1-x", bound)
            client.kv.delete_range(b"/registry/deployments/shop/web")

        writing = threading.Thread(target=live)
        writing.start()
        arguments = ("--until", "deleted", "--for", "20s", "-o", "json", "--endpoints", etcd.endpoint)
        ended = kube("trace", "live", "deploy", "web", "-n", "shop", *arguments)
        writing.join()
    steps = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(each["kind"], each["event"], each["details"]) for each in steps] == [
        ("Deployment", "created", []),
        ("ReplicaSet", "created", ["owned by Deployment web"]),
        ("Pod", "created", ["owned by ReplicaSet web-1"]),
        ("Pod", "changed", ["bound to node-1"]),
        ("Deployment", "deleted", []),
    ]
    assert ended == 0
    assert (
        kube("trace", "live", "deploy", "web", "-n", "shop", "--until", "ready", "--for", "200ms", *arguments[4:]) == 3
    )


def wait_for_a_watch(endpoint: str) -> None:
    """Return when somebody watches."""
    deadline = time.monotonic() + 30
    while b"etcd_debugging_mvcc_watcher_total 0" in urllib.request.urlopen(f"{endpoint}/metrics").read():
        assert time.monotonic() < deadline, "nobody watches"
        time.sleep(0.05)


def document(kind: str, name: str, uid: str, *, owners: Any = (), **parts: Any) -> bytes:
    version = "v1" if kind in ("Pod", "Namespace") else "apps/v1"
    metadata = {"name": name, "namespace": "shop", "uid": uid, "ownerReferences": list(owners)}
    return json.dumps({"kind": kind, "apiVersion": version, "metadata": metadata, **parts}).encode()
