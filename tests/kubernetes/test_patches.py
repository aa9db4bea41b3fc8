"""--patch gives what kubectl's kustomize gives, and a real API server refuses a wrong patch before anything is written."""

import json
import subprocess
from pathlib import Path

import pytest
import yaml

from backstay.cli.app import run
from backstay.kube.patches.patch_file import read_patches
from backstay.kube.patches.patcher import Patcher
from backstay.kube.values import Identity
from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.kubernetes.operator_cluster import FastControlPlane, made

PORTS = [{"containerPort": number, "protocol": "TCP"} for number in (1, 2, 4)]
MAIN = {
    "name": "main",
    "args": ["x"],
    "env": [{"name": "A", "value": "$(HOST)"}, {"name": "B", "value": "b"}],
    "ports": PORTS,
}
POD = {
    "containers": [MAIN, {"name": "side"}],
    "initContainers": [{"name": "init"}],
    "imagePullSecrets": [{"name": "old"}],
}
OBJECTS = [
    made("apps/v1", "Deployment", "web-1", {"finalizers": ["a", "b"]}, spec={"template": {"spec": POD}}),
    made("v1", "ServiceAccount", "web", imagePullSecrets=[{"name": "old"}], secrets=[{"name": "old"}]),
    made("discovery.k8s.io/v1", "EndpointSlice", "web", ports=[{"port": 80}]),
    made("v1", "Service", "web", spec={"ports": [{"port": 80, "protocol": "TCP"}]}),
]
IN_POD = "{kind: Deployment, metadata: {name: web-1}, spec: {template: {spec: %s}}}"
PATCHES = {
    "new elements": IN_POD % "{initContainers: [{name: first}], imagePullSecrets: [{name: new}]}",
    "changed elements": IN_POD
    % "{containers: [{name: side}, {name: main, env: [{name: HOST, value: h}, {name: B, value: c}]}]}",
    "ports": IN_POD
    % "{containers: [{name: main, ports: [{containerPort: 3, protocol: TCP}, {containerPort: 2, protocol: TCP, name: p}]}]}",
    "directives": IN_POD % "{$patch: merge, containers: [{name: side, $patch: delete}]}",
    "finalizers": "{kind: Deployment, metadata: {name: web-1, finalizers: [c, b]}}",
    "scalars": "{kind: Deployment, metadata: {name: web-1}, values: [0o440, 0440, 1e3, 1.5, 0x10, on, true]}",
    "operations": "- {op: add, path: /spec/template/spec/containers/0/args/-1, value: z}\n"
    "- {op: replace, path: /values, value: [on, 0o440, 1e3]}\n"
    "- {op: remove, path: /spec/template/spec/containers/-1}",
    "documents": "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: web, namespace: shop}\n"
    "imagePullSecrets: [{name: new}]\nsecrets: [{name: new}]\n---\n"
    "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {name: web, namespace: shop}\nports: [{port: 81}]\n---\n"
    "apiVersion: v1\nkind: Service\nmetadata: {name: web, namespace: shop}\nspec: {ports: [{port: 81, protocol: TCP}]}",
}


@pytest.mark.parametrize("name", PATCHES)
def test_a_patch_gives_what_kustomize_gives(name: str, kubernetes: Tool, tmp_path: Path) -> None:
    target = (
        {} if name == "documents" else {"target": {"name": "web-[[:digit:]]"}, "options": {"allowKindChange": False}}
    )
    file = tmp_path / "kustomization.yaml"
    file.write_text(yaml.safe_dump({"resources": ["objects.yaml"], "patches": [{**target, "patch": PATCHES[name]}]}))
    (tmp_path / "objects.yaml").write_text("\n---\n".join(map(json.dumps, OBJECTS)))
    built = subprocess.run([kubernetes.directory / "kubectl", "kustomize", tmp_path], capture_output=True, check=True)
    patcher, ours = Patcher(list(read_patches(file)), lambda name: None), {}
    for each in OBJECTS:
        group, _, version = each["apiVersion"].rpartition("/")
        identity = Identity(group, version, f"{each['kind'].lower()}s", each["kind"], "shop", each["metadata"]["name"])
        ours[each["kind"]] = patcher.apply(identity, each)
    assert ours == {each["kind"]: each for each in yaml.safe_load_all(built.stdout)} and list(ours.values()) != OBJECTS


def test_a_wrong_patch_is_refused_before_anything_is_written(
    kubernetes: Tool, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with FastControlPlane(
        tmp_path / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver",
        controllers=kubernetes.directory / "kube-controller-manager",
    ) as plane:  # fmt: skip
        plane.wait_ready()
        cli, backup, patch = ClusterCli(plane, kubernetes), tmp_path / "backup.db", tmp_path / "patch.json"
        cli.kubectl("create", "namespace", "shop")
        cli.kubectl("create", "cronjob", "mail", "-n", "shop", "--image", "mail", "--schedule", "0 3 * * *")
        assert run(["snapshot", "save", str(backup), *cli.connection], {"HOME": str(tmp_path)}) == 0
        cli.kubectl("delete", "namespace", "shop")

        def restore(spec: object) -> int:
            patch.write_text(json.dumps([{"target": {"kind": "CronJob"}, "patch": {"spec": spec}}]))
            options = ["--patch", str(patch), "--kubeconfig", str(plane.path(PKI) / "administrator.conf"), "-y"]
            return run(["kube", "restore", str(backup), "-n", "shop", *options], {})

        for field, value in (("suspended", True), ("suspend", "yes"), ("schedule", "never")):
            capsys.readouterr()
            assert restore({field: value}) == 2 and field in capsys.readouterr().err.lower()
            assert cli.kubectl("get", "namespace", "shop", fails=True).returncode
        assert restore({"suspend": True}) == 0
        assert cli.kubectl("get", "cronjob", "mail", "-n", "shop", "-o", "jsonpath={.spec.suspend}").stdout == "true"
