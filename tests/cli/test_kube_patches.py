"""--exclude and --patch of `kube restore` and `kube export`, as typed."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.commands.terminal import COLUMNS, terminal_here
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import (
    ALL,
    CONFIG,
    DISK,
    GROUP,
    HIGH,
    ON_DISK,
    PRESENT,
    ROOT,
    SHOP,
    WEB,
    backup,
    made,
    owned_by,
    patch_file,
    put_all,
    restore,
)
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server

pytestmark = pytest.mark.slow

PATCHES = """
- target: {kind: Deployment}
  patch: "[{op: replace, path: /spec/replicas, value: 0}]"
- target: {kind: Secret}
  patch: "stringData: {p: changed}"
- target: {kind: PersistentVolumeClaim}
  patch: "spec: {storageClassName: fast}"
"""


def test_an_excluded_object_is_neither_restored_nor_pruned_and_what_needs_it_is_named(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, *ALL, made("Namespace", "test"), made("ConfigMap", "other", namespace="test"))
    for wrong in ("cm/typo", "typos", "cm/", "", "ns/shop", "cm/app"):
        assert restore(server, source, "-n", "shop", "--overwrite", "cm/app", "-y", "--exclude", wrong) in (1, 2)
    assert server.writes == []
    put_all(etcd, made("Secret", "added"))
    capsys.readouterr()
    words = ("--exclude", "namespace/test,secret/added", "--exclude", "crd,pc", "--exclude", "configmap/app", "--prune")
    assert restore(server, source, *words, "-y", "--wait", "1h") == 3
    said = capsys.readouterr().err
    assert f"it requires CustomResourceDefinition orders.{GROUP}, which is missing and excluded" in said
    assert "Deployment shop/web refers to PriorityClass high, which is missing from the cluster and excluded" in said
    written = {path.partition("?")[0].rpartition("/")[2] for method, path in server.writes if method != "PATCH"}
    assert written == {"selfsubjectaccessreviews", "namespaces", "secrets", "replicasets", "deployments"}
    assert server.find("namespace", "test") is None


def test_the_plan_shows_a_patch_and_the_check_expects_it(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    pod = made("Pod", "web-2-a", metadata=owned_by(PRESENT))
    source, file = backup(tmp_path, *ALL, DISK, ON_DISK, pod), tmp_path / "patches.yaml"
    file.write_text(PATCHES)
    assert restore(server, source, "deployments", "-y", "--patch", str(file)) == 2
    assert "does not match any" in capsys.readouterr().err and server.writes == []
    assert [restore(server, source, "-n", "shop", "-y", "--patch", str(file)) for _ in range(2)] == [0, 0]
    said = capsys.readouterr().err
    assert "spec.replicas: 2 -> 0" in said and "shop/data: EMPTY: the patch unbinds it from its volume" in said
    assert "data.p: <redacted" in said and "Y2hhbmdlZA" not in said and "1 pod" not in said
    assert (server.find("secret", "order-password", "shop") or {})["data"] == {"p": "Y2hhbmdlZA=="}
    assert restore(server, source, "-n", "shop", "--dry-run") == 3


def test_an_export_has_the_patches_and_lacks_the_exclusions(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    source, file = backup(tmp_path, *ALL, DISK, ON_DISK), tmp_path / "patches.yaml"
    file.write_text(PATCHES)
    words = ["kube", "export", str(source), "--exclude", "cm", "--exclude", "pc/high", "--patch", str(file), "-o", "-"]
    assert run(words, {}) == 2
    assert not capsys.readouterr().out, "Secrets are not exported, so their patch fits nothing"
    assert run([*words, "--show-secrets"], {}) == 0
    out, said = capsys.readouterr()
    assert "replicas: 0" in out and "storageClassName: fast" in out
    assert "ConfigMap" not in out and "volumeName" not in out and "PriorityClass high (for" in said
    assert run([*words, "--show-secrets", "--dry-run"], {}) == 0
    assert "spec.replicas: 2 -> 0" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("policy", "patched", "fate"),
    [
        ("Delete", "Retain", "EMPTY"),
        ("Retain", "Delete", "is bound to a recreated volume, which recovers the original data"),
    ],
)
def test_a_patch_does_not_change_what_the_storage_has_done_with_the_data(
    policy: str, patched: str, fate: str, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    disk = made("PersistentVolume", "disk", spec={"persistentVolumeReclaimPolicy": policy})
    patch = patch_file(tmp_path, ("PersistentVolume", {"spec": {"persistentVolumeReclaimPolicy": patched}}))
    assert restore(server, backup(tmp_path, ROOT, SHOP, disk, ON_DISK), patch, "--dry-run") == 0
    assert f"shop/data: {fate}" in capsys.readouterr().out


def test_a_stateful_set_that_is_patched_to_no_replicas_gets_its_claims(server: SmallApiServer, tmp_path: Path) -> None:
    spec = {"replicas": 1, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}
    objects = made("StatefulSet", "db", "apps/v1", spec=spec), made("PersistentVolumeClaim", "data-db-0")
    patch = patch_file(tmp_path, ("StatefulSet", {"spec": {"replicas": 0}}))
    assert restore(server, backup(tmp_path, ROOT, SHOP, *objects), "statefulset/db", patch, "-y") == 0
    assert server.find("pvc", "data-db-0", "shop"), "it would get an empty claim when it is scaled up"


def test_a_patch_leaves_the_objects_that_exist_unless_they_are_named(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    others = [made("Deployment", name, "apps/v1", spec={"replicas": 2}) for name in ("api", "cache")]
    put_all(etcd, SHOP, HIGH, WEB, *(each | {"spec": {"replicas": 3}} for each in others))
    source = backup(tmp_path, ROOT, SHOP, HIGH, WEB, *others, made("Deployment", "db", "apps/v1", spec={"replicas": 2}))
    patch = patch_file(tmp_path, ("Deployment", {"spec": {"replicas": 0}}))

    def replicas() -> list[int]:
        return [(server.find("deployment", name, "shop") or {})["spec"]["replicas"] for name in ("web", "api", "db")]

    assert restore(server, source, "deployments", patch, "-y") == 3 and replicas() == [2, 3, 0]
    said = capsys.readouterr().err
    assert "why: deployments.apps/api, deployments.apps/cache\n" in said and "all objects of this type" not in said
    assert restore(server, source, "deployment/web", "--overwrite", "deployment/web", patch, "-y") == 0
    assert replicas() == [0, 3, 0]


def test_a_patch_without_a_target_warns_if_it_fits_several_objects(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, SHOP, CONFIG, made("Namespace", "test"), made("ConfigMap", "app", namespace="test"))
    (tmp_path / "patch").write_text("- patch: {kind: ConfigMap, metadata: {name: app}, data: {a: b}}")
    assert restore(server, source, f"--patch={tmp_path / 'patch'}", "--dry-run") == 0
    assert run(["kube", "export", str(source), f"--patch={tmp_path / 'patch'}", "-o", "-"], {}) == 0
    assert capsys.readouterr().err.count("has no target and matches 2 objects") == 2


def test_an_added_object_that_a_patch_or_an_excluded_object_refers_to_is_not_pruned(
    server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    put_all(etcd, SHOP, made("Secret", "registry"), made("Secret", "added"))
    patch = patch_file(
        tmp_path, ("Deployment", {"spec": {"template": {"spec": {"imagePullSecrets": [{"name": "registry"}]}}}})
    )
    assert restore(server, backup(tmp_path, ROOT, SHOP, HIGH, WEB), "-n", "shop", "--prune", patch, "-y") == 3
    assert server.find("secret", "registry", "shop") and not server.find("secret", "added", "shop")
    assert restore(server, tmp_path / "backup.db", "-n", "shop", "--prune", "--exclude", "deployment/web", "-y") == 3
    assert server.find("secret", "registry", "shop")


def test_the_warnings_about_a_copy_describe_the_patched_objects(
    server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    objects = made("CronJob", "bill", "batch/v1", spec={}), made("ConfigMap", "app", data={"a": "db.shop.svc", "b": ""})
    patch = patch_file(
        tmp_path, ("CronJob", {"spec": {"suspend": False}}), ("ConfigMap", {"data": {"a": "db", "b": "db.shop.svc"}})
    )
    source = backup(tmp_path, ROOT, SHOP, *objects)
    assert restore(server, source, "-n", "shop", "--to-namespace", "copy", patch, "--dry-run") == 0
    said = capsys.readouterr().err
    assert "is suspended" not in said and "still refers to shop in data.b" in said


def test_an_export_takes_a_patch_for_fields_that_only_the_backup_has(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = backup(tmp_path, ROOT, made("Service", "web", spec={"clusterIP": "10.0.0.1"}))
    for operation, field, status in (("remove", "clusterIP", 0), ("remove", "typo", 2), ("replace", "clusterIP", 0)):
        patch = patch_file(tmp_path, ("Service", [{"op": operation, "path": f"/spec/{field}", "value": "None"}]))
        assert run(["kube", "export", str(source), patch, "-o", "-"], {}) == status
        assert ("clusterIP: None" in capsys.readouterr().out) is (operation == "replace")


@pytest.mark.extended
def test_the_plan_of_an_export_fits_the_terminal(tmp_path: Path) -> None:
    patch = patch_file(tmp_path, ("ConfigMap", {"data": {"a": "a long value " * 7}}))
    with terminal_here() as terminal:
        assert run(["kube", "export", str(backup(tmp_path, CONFIG)), patch, "-o", "-", "--dry-run"], {}) == 0
    assert "data.a: 1 -> a long" in terminal.getvalue() and max(map(len, terminal.getvalue().splitlines())) <= COLUMNS
