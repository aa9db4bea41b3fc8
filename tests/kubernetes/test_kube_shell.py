"""Real kubectl and helm print the same from `kube shell` as from a real API server on the same data."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.harness import peers
from tests.support.harness.peers import Tool
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.kubernetes.kube_shell import served
from tests.support.kubernetes.kubernetes_cli import ClusterCli
from tests.support.samples import kubernetes_cases

pytestmark = pytest.mark.timeout(900)

AGE = re.compile(r"\b(\d+[ydhms]){1,2}\b")
MOVING = "apiserver.kubernetes.io/identity"
"""The label of the Lease that the real API server goes on renewing."""
DESCRIBED_OF_A_TYPE = 4


class Twins(NamedTuple):
    """The kubeconfigs of a real API server and of `kube shell` on its snapshot."""

    real: Path
    ours: Path
    kubectl: Path

    def printed(self, kubeconfig: Path, *words: object, program: Path | None = None) -> str:
        home = {"HOME": str(self.ours.parent), "KUBECONFIG": str(kubeconfig)}
        ended = subprocess.run(
            [program or self.kubectl, *map(str, words)], env=home, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 0, f"{words}: {ended.stderr}"
        return ended.stdout

    def same(self, *words: object, program: Path | None = None) -> str:
        """What both print, apart from ages and the widths that follow from them."""
        ours, real = (self.printed(each, *words, program=program) for each in (self.ours, self.real))
        assert _without_ages(ours) == _without_ages(real), words
        return ours


def _without_ages(text: str) -> list[str]:
    return [re.sub(r"(?<=\S) +", " ", AGE.sub("AGE", line)) for line in text.splitlines()]


@pytest.fixture(scope="module")
def helm() -> Path:
    return peers.tool("helm").program


@pytest.fixture(scope="module")
def twins(kubernetes: Tool, helm: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twins]:
    """The objects of a golden cluster, which has every type, and a release of Helm with two revisions."""
    directory = tmp_path_factory.mktemp("shell")
    minor = kubernetes.version.rpartition(".")[0]
    case = kubernetes_cases.case(
        next(name for name in kubernetes_cases.NAMES if name.startswith(f"k{minor}.")), directory
    )
    gates = f"{case.facts['featureGates']},CoordinatedLeaderElection=false"  # that controller would go on writing
    flags = [f"--feature-gates={gates}", f"--runtime-config={case.facts['runtimeConfig']}"]
    plane = ControlPlane(
        directory / "host", peers.newest(), api_server=kubernetes.directory / "kube-apiserver", api_server_flags=flags
    )
    cli = ClusterCli(plane, kubernetes)
    plane.data.rmdir()
    cli.backstay(
        "snapshot", "restore", str(case.snapshot), f"--data-dir={plane.data}", f"--name={plane.name}",
        f"--initial-cluster={plane.name}={plane.peer_url}", f"--initial-advertise-peer-urls={plane.peer_url}",
    )  # fmt: skip
    found = Twins(
        plane.path(PKI) / "administrator.conf", directory / "backup.kubeconfig", kubernetes.directory / "kubectl"
    )
    with plane:
        plane.wait_ready()
        for greeting in ("hello", "goodbye"):
            words = ("upgrade", "--install", "web", _chart(directory), "--set", f"greeting={greeting}")
            found.printed(found.real, *words, "-n", "charts", "--create-namespace", program=helm)
        cli.backstay("snapshot", "save", str(directory / "now.db"), *cli.connection)
        with served(directory, directory / "now.db", "--show-secrets"):
            yield found


def _chart(directory: Path) -> Path:
    chart = directory / "chart"
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata: {greeting: '{{ .Values.greeting }}'}\n"
    (chart / "templates/settings.yaml").write_text(settings)
    return chart


@pytest.fixture(scope="module")
def stored_types(twins: Twins) -> list[str]:
    """Every type that the real server can watch. Events have a second name, which backstay does not serve.

    An object that is stored as alpha stays so, although the real server prefers beta. So the name of its type has the version.
    """
    listed = twins.printed(twins.real, "api-resources", "--verbs=watch", "-o", "name").split()
    served_too = twins.printed(twins.ours, "api-resources", "--verbs=watch", "-o", "name").split()
    for name in set(listed) - set(served_too) - {"events.events.k8s.io"}:
        assert twins.printed(twins.real, "get", name, "-A", "-o", "name") == "", (
            f"{name} has objects, but is not served"
        )
    unstable = {
        f"{words[0]}.{group}": f"{words[0]}.{version}.{group}"
        for words in map(str.split, twins.printed(twins.ours, "api-resources", "--no-headers").splitlines())
        for group, _, version in [words[-3].partition("/")]
        if group.endswith(".k8s.io") and "alpha" in version
    }
    return [unstable.get(name, name) for name in listed if name in served_too]


@pytest.mark.parametrize("form", ["", "wide", "yaml"])
def test_get_of_every_stored_type(twins: Twins, stored_types: list[str], form: str) -> None:
    assert len(stored_types) > 60
    differing = []
    for name in stored_types:
        try:
            twins.same("get", name, "-A", f"--selector=!{MOVING}", f"--output={form}", "--chunk-size=40")
        except AssertionError as problem:
            differing.append(str(problem)[:1500])
    assert not differing, "\n\n".join(differing)


def test_describe_of_every_stored_type(twins: Twins, stored_types: list[str]) -> None:
    differing = []
    for name in stored_types:
        listed = json.loads(twins.printed(twins.ours, "get", name, "-A", f"--selector=!{MOVING}", "-o", "json"))[
            "items"
        ]
        namespace = listed[-1]["metadata"].get("namespace") if listed else None
        names = [each["metadata"]["name"] for each in listed if each["metadata"].get("namespace") == namespace]
        try:
            if names:
                twins.same("describe", name, *names[:DESCRIBED_OF_A_TYPE], f"--namespace={namespace or 'default'}")
        except AssertionError as problem:
            differing.append(str(problem)[:1500])
    assert not differing, "\n\n".join(differing)


def test_events_rollout_history_and_categories(twins: Twins) -> None:
    assert "Normal" in twins.same("events", "-n", "production")
    assert "REVISION" in twins.same("rollout", "history", "deployment", "-n", "production")
    assert "REVISION" in twins.same("rollout", "history", "statefulset", "-n", "production")
    assert "deployment.apps/" in twins.same("get", "all", "-n", "production")
    assert twins.same("get", "pods", "-A", "--sort-by=.metadata.uid", "--field-selector=status.phase=Pending")


def test_helm_lists_releases_with_their_history_and_values(twins: Twins, helm: Path) -> None:
    assert "web-1.0.0" in twins.same("list", "-A", program=helm)
    assert "superseded" in twins.same("history", "web", "-n", "charts", program=helm)
    assert "goodbye" in twins.same("get", "values", "web", "-n", "charts", program=helm)
    assert "hello" in twins.same("get", "values", "web", "-n", "charts", "--revision=1", program=helm)


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("apply -f -", "`backstay kube restore`"),
        ("delete namespace production", "`backstay kube restore`"),
        ("scale deployment billing --replicas=0", "`backstay kube restore`"),
        ("logs db-5", "logs are not available"),
        ("exec db-5 -- true", "no running container"),
    ],
)
def test_kubectl_prints_why_it_is_refused(twins: Twins, words: str, reason: str) -> None:
    ended = subprocess.run(
        [twins.kubectl, f"--kubeconfig={twins.ours}", "-n", "production", *words.split()],
        input='{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "new"}}',
        env={"HOME": str(twins.ours.parent)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert ended.returncode == 1
    assert reason in ended.stderr


def test_kubectl_asks_what_it_may_do(twins: Twins) -> None:
    assert twins.printed(twins.ours, "auth", "can-i", "list", "pods") == "yes\n"
    with pytest.raises(AssertionError, match="can-i"):
        twins.printed(twins.ours, "auth", "can-i", "delete", "pods")


def test_events_of_the_new_group_are_those_of_the_real_server(twins: Twins) -> None:
    assert "regarding" in twins.same("get", "events.events.k8s.io", "-A", "-o", "json")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("explain pods", "schemas are not available from a backup"),
        ("diff -f {}", "this backup is read-only"),
        ("apply -f {}", "this backup is read-only"),
        ("auth can-i get secrets --as nobody", "RBAC roles are not evaluated"),
    ],
)
def test_kubectl_prints_the_reason_of_a_refusal(twins: Twins, line: str, reason: str, tmp_path: Path) -> None:
    (file := tmp_path / "new.json").write_text('{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "new"}}')
    with pytest.raises(AssertionError, match=reason):
        twins.printed(twins.ours, *line.format(file).split())
