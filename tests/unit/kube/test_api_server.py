"""The small client of the Kubernetes API: kubeconfigs as they occur, logins that expire, servers that are busy."""

import base64
import json
import ssl
import sys
from pathlib import Path
from typing import Any

import pytest
import trustme

from backstay.errors import BackstayError
from backstay.kube.api_server import ApiServer, Served, read_access
from tests.support.etcd.api_server_client import Reply, serving
from tests.support.services.proxy import AUTHORITY, context_for


def kubeconfig(path: Path, port: int, cluster: dict[str, Any] | None = None, **user: Any) -> Path:
    scheme = "https" if cluster else "http"
    server = {"server": f"{scheme}://127.0.0.1:{port}", **(cluster or {})}
    content = {
        "clusters": [{"name": "c", "cluster": server}], "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "here", "context": {"cluster": "c", "user": "u"}}], "current-context": "here",
    }  # fmt: skip
    path.write_text(json.dumps(content))
    return path


def opened(file: Path) -> ApiServer:
    return ApiServer(read_access({}, file=file), {}, pause=lambda seconds: None)


def ok(method: str, path: str, headers: dict[str, str]) -> Reply:
    return 200, {}, {"path": path, "token": headers.get("Authorization", "")}


@pytest.mark.parametrize("is_inline", [True, False], ids=["data", "files"])
def test_a_client_certificate_is_enough(is_inline: bool, tmp_path: Path) -> None:
    authority = trustme.CA()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.configure_trust(context)
    context.verify_mode = ssl.CERT_REQUIRED
    mine = authority.issue_cert("admin@example.com")
    certificate = b"".join(each.bytes() for each in mine.cert_chain_pems)
    parts = {"client-certificate": certificate, "client-key": mine.private_key_pem.bytes()}
    trusted = {"certificate-authority": authority.cert_pem.bytes()}
    if is_inline:
        parts, trusted = (
            {f"{name}-data": base64.b64encode(value).decode() for name, value in each.items()}  # type: ignore[misc]
            for each in (parts, trusted)
        )
    else:
        for name, value in (parts | trusted).items():
            (tmp_path / name).write_bytes(value)
        parts, trusted = ({name: name for name in each} for each in (parts, trusted))  # type: ignore[misc]
    with (
        serving(ok, context) as port,
        opened(kubeconfig(tmp_path / "config", port, trusted, **parts)) as api,
    ):
        assert api.get("/version") == {"path": "/version", "token": ""}


def test_a_login_program_runs_again_when_its_token_has_expired(tmp_path: Path) -> None:
    program = tmp_path / "login.py"
    program.write_text(
        "import json, os, pathlib\n"
        f"count = pathlib.Path({str(tmp_path / 'count')!r})\n"
        "number = int(count.read_text()) + 1 if count.exists() else 1\n"
        "count.write_text(str(number))\n"
        "assert json.loads(os.environ['KUBERNETES_EXEC_INFO'])['kind'] == 'ExecCredential'\n"
        "print(json.dumps({'status': {'token': f'{os.environ[\"PLACE\"]}-{number}'}}))\n"
    )

    def answer(method: str, path: str, headers: dict[str, str]) -> Reply:
        return ok(method, path, headers) if headers["Authorization"] == "Bearer shop-2" else (401, {}, {})

    plugin = {"apiVersion": "client.authentication.k8s.io/v1", "command": sys.executable, "args": [str(program)],
              "env": [{"name": "PLACE", "value": "shop"}]}  # fmt: skip
    with serving(answer) as port, opened(kubeconfig(tmp_path / "config", port, exec=plugin)) as api:
        assert api.get("/version") is not None
        assert api.get("/version") is not None
    assert (tmp_path / "count").read_text() == "2"


def test_refused_credentials_and_failing_login_programs_are_clear_errors(tmp_path: Path) -> None:
    with serving(lambda *_: (401, {}, {})) as port:
        with opened(kubeconfig(tmp_path / "config", port, token="old")) as api, pytest.raises(BackstayError) as failure:
            api.get("/version")
        assert failure.value.kind.code == "api-forbidden"
        missing = {"command": str(tmp_path / "missing"), "installHint": "install it"}
        with (
            opened(kubeconfig(tmp_path / "config", port, exec=missing)) as api,
            pytest.raises(BackstayError) as failure,
        ):
            api.get("/version")
        assert (failure.value.kind.code, failure.value.next_step) == ("api-forbidden", "install it")


def test_no_error_shows_a_token(tmp_path: Path) -> None:
    noisy = {
        "command": sys.executable,
        "args": ["-c", "print('secret-output'); raise SystemExit(3)", "--token=secret-word"],
    }
    with serving(ok) as port:
        for user in ({"token": "secret\nvalue"}, {"exec": noisy}):
            with opened(kubeconfig(tmp_path / "config", port, **user)) as api, pytest.raises(BackstayError) as failure:
                api.get("/version")
            assert "secret" not in f"{failure.value} {failure.value.details} {failure.value.__cause__}"
            assert failure.value.kind.code == "api-forbidden"


def test_a_busy_server_and_a_broken_connection_are_tried_again(tmp_path: Path) -> None:
    replies: list[Reply] = [(429, {"Retry-After": "7"}, {}), (0, {}, {}), (200, {}, {"a": 1})]
    waited: list[float] = []
    with serving(lambda *_: replies.pop(0)) as port:
        file = kubeconfig(tmp_path / "config", port, token="t")
        with ApiServer(read_access({}, file=file), {}, pause=waited.append) as api:
            assert api.call("POST", "/x", {}).body == {"a": 1}
    assert waited[0] == 7
    with opened(file) as api, pytest.raises(BackstayError) as failure:  # the server has ended
        api.get("/version")
    assert failure.value.kind.code == "api-unreachable"


def test_a_long_list_is_read_in_pages_and_again_when_its_revision_is_gone(tmp_path: Path) -> None:
    pages = {
        "/x?limit=500": (200, {}, {"metadata": {"continue": "a/b"}, "items": [1]}),
        "/x?limit=500&continue=a%2Fb": (410, {}, {"reason": "Expired"}),
        "/x": (200, {}, {"metadata": {}, "items": [1, 2, 3]}),
    }
    with serving(lambda _, path, __: pages[path]) as port, opened(kubeconfig(tmp_path / "config", port)) as api:
        assert api.collection("/x") == [1, 2, 3]


def test_several_files_are_merged_and_the_first_entry_counts(tmp_path: Path) -> None:
    first = kubeconfig(tmp_path / "first", 1, token="one")
    second = kubeconfig(tmp_path / "second", 2, token="two")
    access = read_access({"KUBECONFIG": f"{tmp_path / 'missing'}:{first}:{second}"})
    assert (access.server, access.token) == ("http://127.0.0.1:1", "one")


@pytest.mark.parametrize(
    ("content", "why"),
    [
        ("a: [", "cannot be read"), ("[]", "not a kubeconfig"), ("{}", "no context is selected"),
        ("current-context: a\ncontexts: [{name: b}]", "the context 'a' does not exist in the kubeconfig"),
        ("current-context: a\ncontexts: [{name: a, context: {cluster: b}}]\nclusters: [{name: c}]", "refers to the cluster 'b'"),
        ("current-context: a\ncontexts: [{name: a, context: {}}]", "cannot be used"),
        ("current-context: 3\ncontexts: 7\nclusters: {a: b}", "the context '3' does not exist in the kubeconfig"),
    ],
)  # fmt: skip
def test_a_file_that_cannot_be_used_is_named(content: str, why: str, tmp_path: Path) -> None:
    (tmp_path / "config").write_text(content)
    with pytest.raises(BackstayError) as failure:
        read_access({}, file=tmp_path / "config")
    assert why in str(failure.value)
    assert str(tmp_path / "config") in failure.value.where


def test_a_type_is_found_in_the_version_that_the_server_prefers(tmp_path: Path) -> None:
    scaler = {"name": "horizontalpodautoscalers", "kind": "HorizontalPodAutoscaler", "namespaced": True}
    versions = [{"groupVersion": "autoscaling/v2"}, {"groupVersion": "autoscaling/v1"}]
    replies = {
        "/apis/autoscaling": {"versions": versions, "preferredVersion": versions[1]},
        "/apis/autoscaling/v1": {"resources": [scaler, {**scaler, "name": f"{scaler['name']}/status"}]},
        "/apis/autoscaling/v2": {"resources": [scaler]},
        "/version": {"gitVersion": "v1.34.3+k3s1"},
    }

    def answer(method: str, path: str, headers: dict[str, str]) -> Reply:
        return (200, {}, replies[path]) if path in replies else (404, {}, {})

    with serving(answer) as port, opened(kubeconfig(tmp_path / "config", port)) as api:
        served = Served(api)
        found = served.in_any_version("autoscaling", "HorizontalPodAutoscaler")
        assert found is not None
        assert found.path("shop", "a/b") == "/apis/autoscaling/v1/namespaces/shop/horizontalpodautoscalers/a%2Fb"
        assert found.has_status
        assert served.find("autoscaling/v3", "HorizontalPodAutoscaler") is None
        assert str(served.release) == "1.34"


@pytest.mark.parametrize("setting", ["tls-server-name", "insecure-skip-tls-verify", ""])
def test_a_certificate_for_another_name_needs_a_setting(setting: str, tmp_path: Path) -> None:
    cluster = {
        "certificate-authority-data": base64.b64encode(AUTHORITY.cert_pem.bytes()).decode(),
        setting: "api.invalid",
    }
    with serving(ok, context_for("api.invalid")) as port, opened(kubeconfig(tmp_path / "config", port, cluster)) as api:
        if setting:
            assert api.get("/version") is not None
        else:
            with pytest.raises(BackstayError, match="mismatch"):
                api.get("/version")


def test_a_ca_file_may_have_a_byte_order_mark_and_a_comment_but_must_not_be_empty(tmp_path: Path) -> None:
    authority = tmp_path / "ca.crt"
    authority.write_text(f"# Müller\n{AUTHORITY.cert_pem.bytes().decode()}", encoding="utf-8-sig", newline="\r\n")
    with serving(ok, context_for("127.0.0.1")) as port:
        file = kubeconfig(tmp_path / "config", port, {"certificate-authority": "ca.crt"})
        with opened(file) as api:
            assert api.get("/version") is not None
    authority.write_text("")
    with pytest.raises(BackstayError, match=r"ca\.crt is empty"):
        opened(file)
