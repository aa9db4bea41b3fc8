"""`backstay kube shell`: what its API answers, and how it runs a program. `tests/kubernetes` tries real kubectl and helm."""

import json
import os
import pty
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from backstay.cli.app import run
from backstay.formats.protowire import bytes_field
from backstay.kube.read_only_api.discovery import AGGREGATED, priority
from tests.support.backups.sample_repository import Cluster
from tests.support.kubernetes.kube_shell import METADATA, TABLE, Served, served
from tests.support.samples import kubernetes_cases

PASSWORD = "aHVudGVyMi1zZWNyZXQ="
SECRETS = "/api/v1/namespaces/shop/secrets"
MAPS = "/api/v1/namespaces/shop/configmaps"
REVIEW = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
WAIT_SECONDS = 60


def put(cluster: Cluster, place: str, api_version: str, kind: str, metadata: Any = None, **fields: Any) -> None:
    *_, namespace, name = place.split("/")
    metadata = {"name": name, **({"namespace": namespace} if namespace == "shop" else {}), **(metadata or {})}
    value = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
    cluster.put(f"/registry/{place}".encode(), json.dumps(value).encode())


def define(cluster: Cluster, plural: str, kind: str, strategy: str) -> None:
    versions = [{"name": "v1beta1", "served": True, "storage": True}, {"name": "v1", "served": True, "storage": False}]
    spec = {
        "group": "shop.test",
        "names": {"plural": plural, "kind": kind},
        "scope": "Namespaced",
        "versions": versions,
    }
    place = f"apiextensions.k8s.io/customresourcedefinitions/{plural}.shop.test"
    conversion = {"conversion": {"strategy": strategy}}
    put(cluster, place, "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition", spec={**spec, **conversion})
    put(cluster, f"shop.test/{plural}/shop/first", "shop.test/v1beta1", kind)


@pytest.fixture(scope="module")
def db(tmp_path_factory: pytest.TempPathFactory) -> Path:
    cluster = Cluster()
    for number in range(7):
        put(cluster, f"configmaps/shop/map-{number}", "v1", "ConfigMap", {"labels": {"odd": str(number % 2)}})
    cluster.put(b"/registry/configmaps/shop/torn", bytes(48))
    cluster.put(b"/registry/podtemplates/shop/sealed", b"k8s:enc:aescbc:v1:key1:" + bytes(48))
    put(cluster, "events/shop/pulled", "v1", "Event", involvedObject={"kind": "Pod", "name": "web"}, message="Pulled")
    copies = {
        "kubectl.kubernetes.io/last-applied-configuration": PASSWORD,
        "note": "was hunter2-secret",
        "team": "blue",
    }
    put(cluster, "secrets/shop/db", "v1", "Secret", {"annotations": copies}, data={"password": PASSWORD})
    define(cluster, "widgets", "Widget", "None")
    define(cluster, "orders", "Order", "Webhook")
    put(cluster, "shop.test/orders/shop/second", "shop.test/v1", "Order")
    put(cluster, "gone.test/relics/shop/old", "gone.test/v3", "Relic")
    return cluster.file(tmp_path_factory.mktemp("shell") / "k.db")


@pytest.fixture(scope="module")
def api(db: Path) -> Iterator[Served]:
    with served(db.parent, db) as found:
        yield found


def names(listed: Any) -> list[str]:
    return [item["metadata"]["name"] for item in listed["items"]]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("name", ["k1.30.14", "k1.37.2", "k1.37.2-upgraded"])
def test_discovery_leads_to_every_object_of_a_real_cluster_in_its_listed_version(name: str, tmp_path: Path) -> None:
    case, found = kubernetes_cases.case(name, tmp_path), set()
    with served(tmp_path, case.snapshot, "--show-secrets") as api:
        groups = api.request("/apis").json["groups"]
        for root in ("/api/v1", *(f"/apis/{each['groupVersion']}" for group in groups for each in group["versions"])):
            for resource in api.request(root).json["resources"]:
                if "list" not in resource["verbs"]:
                    continue
                reply = api.request(f"{root}/{resource['name']}")
                for item in reply.json["items"]:
                    found.add(item["metadata"].get("uid"))
                    is_named = any(item["metadata"]["name"] in warning for warning in reply.warnings)
                    assert item["apiVersion"] == reply.json["apiVersion"] or is_named
    expected = {line["json"]["metadata"]["uid"] for line in case.lines() if line["json"]}
    assert len(expected) > 800
    assert expected <= found


@pytest.mark.parametrize("path", ["/version", "/api", "/healthz", MAPS, f"{MAPS}?watch=1", "/nowhere"])
@pytest.mark.parametrize("authorization", ["", "Bearer ", "Bearer wrong", "Bearer é"])
def test_nothing_is_served_without_the_token(api: Served, path: str, authorization: str) -> None:
    reply = api.request(path, {"Authorization": authorization})
    assert (reply.status, reply.json["message"]) == (401, "Unauthorized")


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("path", [MAPS, f"{MAPS}/map-0", f"{MAPS}/map-0/status", "/apis/new.test/v1/things", "/api"])
def test_a_write_is_refused_with_the_command_that_restores(api: Served, method: str, path: str) -> None:
    reply = api.request(path, method=method, body=b"{}")
    assert reply.status == 403
    assert "`backstay kube restore`" in reply.json["message"]


def test_pages_have_each_matching_object_once_also_if_a_page_is_asked_for_again(api: Served) -> None:
    path = f"{MAPS}?limit=2&labelSelector={quote('odd=0')}"
    first = api.request(path).json
    following = f"{path}&continue={first['metadata']['continue']}"
    assert names(first) == ["map-0", "map-2"]
    assert names(api.request(following).json) == names(api.request(following).json) == ["map-4", "map-6"]
    assert names(api.request(f"/api/v1/configmaps?fieldSelector={quote('metadata.name=map-3')}").json) == ["map-3"]


@pytest.mark.parametrize("query", ["limit=many", "continue=-1", "labelSelector=a%3D%3D%3D(", "fieldSelector=x"])
def test_a_bad_parameter_is_a_bad_request(api: Served, query: str) -> None:
    assert api.request(f"{MAPS}?{query}").status == 400


@pytest.mark.parametrize("query", ["", "?labelSelector=odd", "?watch=1&timeoutSeconds=1"])
def test_an_object_that_cannot_be_decoded_is_named_in_a_warning(api: Served, query: str) -> None:
    reply = api.request(MAPS + query)
    (warning,) = reply.warnings
    assert "shop/torn cannot be decoded" in warning
    assert "torn" not in reply.text


@pytest.mark.parametrize("query", ["", "?labelSelector=odd", "?watch=1&timeoutSeconds=1"])
def test_a_list_whose_key_is_missing_is_an_error(api: Served, query: str) -> None:
    for form in (None, TABLE, METADATA):
        reply = api.request(f"/api/v1/podtemplates{query}", form)
        assert reply.status == 500 and "--encryption-config" in reply.json["message"]


@pytest.mark.parametrize(
    ("path", "field", "status"),
    [("/api/v1/pods", "spec.nodeName", 200), ("/api/v1/pods", "spec.nodename", 400), ("/api/v1/pods", "status", 400),
     ("/apis/batch/v1/jobs", "status.successful", 200), ("/apis/shop.test/v1/widgets", "kind", 200),
     ("/apis/shop.test/v1/widgets", "spec.size", 400)],
)  # fmt: skip
def test_an_unknown_field_is_refused_and_gives_no_empty_list(api: Served, path: str, field: str, status: int) -> None:
    assert api.request(f"{path}?fieldSelector={field}%3Dx").status == status


def test_no_answer_is_given_for_another_user(api: Served) -> None:
    other = {"Impersonate-User": "system:anonymous"}
    assert api.request(MAPS, other).status == api.request(REVIEW, other, "POST", b"{}").status == 403


def test_events_are_served_in_both_groups(api: Served) -> None:
    path = "/apis/events.k8s.io/v1/namespaces/shop/events"
    (event,) = api.request(f"{path}?fieldSelector=regarding.name%3Dweb").json["items"]
    assert (event["apiVersion"], event["note"], event["regarding"]["kind"]) == ("events.k8s.io/v1", "Pulled", "Pod")
    assert api.request(f"{path}/pulled").json == event
    assert api.request(path, TABLE).json == api.request("/api/v1/events", TABLE).json


def test_the_version_has_every_field_that_typed_clients_require(api: Served) -> None:
    required = {"buildDate", "compiler", "gitCommit", "gitTreeState", "gitVersion", "goVersion", "platform"}
    assert required | {"major", "minor"} == api.request("/version").json.keys()


def test_a_restore_does_not_take_the_backup_for_a_cluster(
    api: Served, db: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["kube", "restore", str(db), "-n", "shop", "-y"], {"KUBECONFIG": str(api.kubeconfig)}) == 2
    assert "kube shell" in capsys.readouterr().err


def test_an_object_that_cannot_be_decoded_has_a_row_and_is_not_called_missing(api: Served) -> None:
    assert api.request(MAPS, TABLE).json["rows"][-1]["cells"][0] == "torn"
    assert api.request(f"{MAPS}/torn").status == 500
    assert api.request(f"{MAPS}/other").json["message"] == 'configmaps "other" not found'


@pytest.mark.parametrize(
    "path", [SECRETS, f"{SECRETS}/db", f"{SECRETS}/db/status", f"{SECRETS}?watch=1&timeoutSeconds=1", "/api/v1/secrets"]
)
def test_secrets_are_tables_and_metadata_without_their_values(api: Served, path: str) -> None:
    refused = api.request(path)
    assert refused.status == 403 and "--show-secrets" in refused.json["message"] and refused.warnings
    with_objects = f"{path}{'&' if '?' in path else '?'}includeObject=Object"
    for reply in (api.request(path, TABLE), api.request(with_objects, TABLE), api.request(path, METADATA)):
        assert '"team":"blue"' in reply.text
        assert PASSWORD not in reply.text and "hunter2" not in reply.text and '"data"' not in reply.text


def test_a_selector_cannot_guess_the_value_of_a_secret(api: Served) -> None:
    guess = quote("data.password=" + PASSWORD.replace("=", "\\="))
    assert api.request(f"{SECRETS}?fieldSelector={guess}", TABLE).json["rows"] == []


def test_a_watch_sends_what_the_client_has_not_listed_and_then_nothing(api: Served) -> None:
    def events(query: str) -> list[str]:
        lines = api.request(f"{MAPS}?watch=true&timeoutSeconds=1&labelSelector=odd%3D1&{query}").text.splitlines()
        return [json.loads(line)["type"] for line in lines]

    assert events(f"resourceVersion={api.request(MAPS).json['metadata']['resourceVersion']}") == []
    assert events("resourceVersion=0") == ["ADDED"] * 3
    assert events("sendInitialEvents=true") == [*["ADDED"] * 3, "BOOKMARK"]


def test_custom_objects_change_their_version_only_without_a_webhook(api: Served) -> None:
    assert api.request("/apis/shop.test").json["preferredVersion"]["version"] == "v1"
    assert api.request("/apis/shop.test/v1/namespaces/shop/widgets/first").json["apiVersion"] == "shop.test/v1"
    assert api.request("/apis/shop.test/v1/orders").status == 404
    orders = api.request("/apis/shop.test/v1beta1/orders")
    assert [item["apiVersion"] for item in orders.json["items"]] == ["shop.test/v1beta1", "shop.test/v1"]
    assert ["shop/second" in warning for warning in orders.warnings] == [True]


def test_aggregated_discovery_has_the_types_of_the_single_documents(api: Served) -> None:
    for root in ("/api", "/apis"):
        groups = api.request(root, {"Accept": f"{AGGREGATED},application/json"}).json["items"]
        assert groups
        for group in groups:
            for version in group["versions"]:
                path = "/".join(filter(None, (root, group["metadata"]["name"], version["version"])))
                single = [each["name"] for each in api.request(path).json["resources"]]
                assert [each["resource"] for each in version["resources"]] == single


def test_objects_without_a_definition_are_served(api: Served) -> None:
    assert names(api.request("/apis/gone.test/v3/relics").json) == ["old"]


def test_versions_have_the_priority_that_kubernetes_documents() -> None:
    ordered = ["v10", "v2", "v1", "v11beta2", "v10beta3", "v3beta1", "v12alpha1", "v11alpha2", "foo1", "foo10"]
    assert sorted(reversed(ordered), key=priority) == ordered


@pytest.mark.parametrize(
    ("verb", "resource", "subresource", "is_allowed"),
    [("list", "pods", "", True), ("delete", "pods", "", False), ("get", "pods", "log", False),
     ("list", "secrets", "", False), ("get", "secrets", "", False), ("*", "*", "", False)],
)  # fmt: skip
def test_an_access_review_tells_what_is_allowed(
    api: Served, verb: str, resource: str, subresource: str, is_allowed: bool
) -> None:
    as_json = {"spec": {"resourceAttributes": {"verb": verb, "resource": resource, "subresource": subresource}}}
    attributes = b"".join(
        bytes_field(*field) for field in ((2, verb.encode()), (5, resource.encode()), (6, subresource.encode()))
    )
    as_protobuf = b"k8s\0" + bytes_field(2, bytes_field(2, bytes_field(1, attributes)))
    for body in (json.dumps(as_json).encode(), as_protobuf):
        assert api.request(REVIEW, method="POST", body=body).json["status"]["allowed"] is is_allowed


@pytest.mark.slow
def test_a_file_that_was_overwritten_is_no_longer_served(db: Path, tmp_path: Path) -> None:
    copy = tmp_path / "copy.db"
    copy.write_bytes(db.read_bytes())
    with served(tmp_path, copy) as api:
        assert api.context.startswith("copy.db@")
        assert api.kubeconfig.stat().st_mode & 0o777 == 0o600
        copy.write_bytes(b"")
        assert api.request(MAPS).status == 500
    assert (api.process.returncode, api.kubeconfig.exists()) == (4, False)


def shell(db: Path, home: Path, *words: str, typed: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "HOME": str(home), "TMPDIR": str(home), **variables}
    command = [sys.executable, "-m", "backstay", "kube", "shell", str(db), *words]
    return subprocess.run(command, env=environment, input=typed, capture_output=True, text=True, check=False)


@pytest.mark.extended(after=2)
@pytest.mark.slow
@pytest.mark.parametrize(("line", "status"), [("exit 0", 0), ("exit 7", 7), ("kill -9 $$", 137)])
def test_the_status_is_the_commands_and_nothing_stays(db: Path, tmp_path: Path, line: str, status: int) -> None:
    ended = shell(db, tmp_path, "--", "sh", "-c", f'stat -c %a "$KUBECONFIG"; {line}')
    assert (ended.returncode, ended.stdout, ended.stderr) == (status, "600\n", "")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_a_signal_reaches_the_command_which_can_still_use_the_api(db: Path, tmp_path: Path) -> None:
    line = """trap 'test -f "$KUBECONFIG" && exit 9' TERM; kill $PPID; while sleep 0.1; do :; done"""
    assert shell(db, tmp_path, "--", "sh", "-c", line).returncode == 9


@pytest.mark.slow
def test_nothing_stays_after_kill_9(db: Path, tmp_path: Path) -> None:
    assert shell(db, tmp_path, "--", "sh", "-c", "kill -9 $PPID").returncode == -signal.SIGKILL
    deadline = time.monotonic() + WAIT_SECONDS
    while list(tmp_path.iterdir()):
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.extended(after=2)
@pytest.mark.slow
@pytest.mark.parametrize(("program", "words"), [("bash", []), ("sh", []), ("false", []), ("sh", ["--", "bash"])])
def test_a_startup_file_cannot_redirect_the_shell_and_the_prompt_shows_a_later_change(
    db: Path, tmp_path: Path, program: str, words: list[str]
) -> None:
    startup = tmp_path / ".bashrc"
    startup.write_text(
        "export KUBECONFIG=/etc/kubernetes/admin.conf HELM_KUBECONTEXT=prod OWN=kept\nalias k='sudo kubectl'\n"
    )
    ours, theirs = pty.openpty()
    os.write(ours, b'echo "$OWN $HELM_KUBECONTEXT$(alias k)|" > ~/seen; cat "$KUBECONFIG" >> ~/seen\n')
    os.write(ours, b"KUBECONFIG=production; echo moved-$OWN\nexit 4\n")
    environment = {**os.environ, "HOME": str(tmp_path), "SHELL": program, "ENV": str(startup)}
    command = [sys.executable, "-m", "backstay", "kube", "shell", str(db), *words]
    with open(ours, "rb"), open(theirs, "wb") as terminal:
        ended = subprocess.run(
            command,
            env=environment,
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
            start_new_session=True,
            check=False,
        )
        terminal.write(b"the end")
        terminal.flush()
        screen = b""
        while not screen.endswith(b"the end"):
            screen += os.read(ours, 4096)
    before, _, after = screen.partition(b"moved-kept")
    assert b"(k.db@" in before and b"k.db" not in after and b"(NOT THE BACKUP)" in after
    seen = (tmp_path / "seen").read_text()
    assert ended.returncode == 4
    assert seen.startswith("kept |") and '"current-context": "k.db@' in seen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "cause"),
    [("-- no-such-program", "`no-such-program` was not found"), ("--write-kubeconfig {own}", "exists"),
     ("--write-kubeconfig {own}.new -- true", "cannot be combined with a command"), ("true -o json", "put `--` before it")],
)  # fmt: skip
def test_bad_input_changes_nothing(db: Path, tmp_path: Path, words: str, cause: str) -> None:
    own = tmp_path / "config"
    own.write_text("mine")
    ended = shell(db, tmp_path, *words.format(own=own).split())
    assert ended.returncode and cause in ended.stdout + ended.stderr
    assert [(file.name, file.read_text()) for file in tmp_path.iterdir()] == [("config", "mine")]


@pytest.mark.slow
def test_the_context_of_a_repository_names_the_backup(db: Path, tmp_path: Path) -> None:
    repository, state = tmp_path / "repository", f"--state-dir={tmp_path / 'state'}"
    key = str(tmp_path / "operator.key")
    assert run(["init", str(repository), "--new-identity", key, state], {}) == 0
    assert run(["import", str(db), str(repository), "--cluster=prod", state], {}) == 0
    with served(tmp_path, repository, "--identity", key, state) as api:
        assert api.context.startswith("prod-backup-2")
        assert len(api.request(MAPS).json["items"]) == 7
