"""Kubeconfigs and proxies as kubectl takes them, and files that are too large to be one."""

import base64
import json
from pathlib import Path
from typing import Any

import pytest

from backstay.errors import BackstayError
from backstay.kube.api_server import ApiServer, read_access
from backstay.resolve.decryption_keys import decryption_of
from tests.support.etcd.api_server_client import serving
from tests.support.services.proxy import AUTHORITY, context_for, proxy

NAME = "api.invalid"
"""Only the test's proxy knows this name."""
ALIASES = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{', '.join([f'*a{n}'] * 9)}]\n" for n in range(11))


def kubeconfig(path: Path, cluster: dict[str, Any], user: dict[str, Any] | None = None) -> Path:
    content = {
        "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": user or {}}],
        "contexts": [{"name": "here", "context": {"cluster": "c", "user": "u"}}], "current-context": "here",
    }  # fmt: skip
    path.write_text(json.dumps(content))
    return path


@pytest.mark.parametrize(("scheme", "way"), [("http", "HTTPS_PROXY"), ("https", "proxy-url"), ("socks5", "proxy-url")])
def test_requests_go_through_the_proxy(scheme: str, way: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    AUTHORITY.cert_pem.write_to_path(str(tmp_path / "ca.crt"))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    requests: list[bytes] = []
    with serving(lambda *_: (200, {}, {"ok": True}), context_for(NAME)) as port, proxy(scheme, port, requests) as url:
        wrapped = base64.encodebytes(AUTHORITY.cert_pem.bytes()).decode()
        file = kubeconfig(
            tmp_path / "config", {"server": f"https://{NAME}", "certificate-authority-data": wrapped, way: url}
        )
        access = read_access({way: url}, file=file)
        assert access.proxy == url
        with ApiServer(access, {}) as api:
            assert [api.get("/version") for _ in range(2)] == [{"ok": True}] * 2
    said = b"".join(requests)
    assert said.count(NAME.encode()) == (1 if scheme == "socks5" else 2)
    assert (b"secret" if scheme == "socks5" else base64.b64encode(b"ann:secret")) in said


def test_no_proxy_is_respected_and_an_unknown_scheme_is_refused_without_its_password(tmp_path: Path) -> None:
    file = kubeconfig(tmp_path / "config", {"server": f"https://{NAME}"})
    assert not read_access({"HTTPS_PROXY": "127.0.0.1:1", "NO_PROXY": ".invalid"}, file=file).proxy
    with pytest.raises(BackstayError, match="socks5://") as caught:
        read_access({"HTTPS_PROXY": "ftp://ann:secret@127.0.0.1"}, file=file)
    assert "secret" not in str(caught.value)


def test_a_plugin_is_found_beside_the_kubeconfig_and_gets_its_extension(tmp_path: Path) -> None:
    extensions = [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "shop"}}]
    for command, found in (("./plugin", str(tmp_path / "plugin")), ("plugin", "plugin")):
        user = {"exec": {"command": command, "provideClusterInfo": True}}
        file = kubeconfig(tmp_path / "config", {"server": f"https://{NAME}", "extensions": extensions}, user)
        plugin = read_access({}, file=file).plugin
        assert plugin is not None and plugin.cluster is not None
        assert (plugin.command, plugin.cluster["config"]) == (found, {"audience": "shop"})


@pytest.mark.parametrize("reason", ["aliases", r"exceeds the \d+ MiB limit"])
def test_a_file_that_would_take_for_ever_is_refused(reason: str, tmp_path: Path) -> None:
    file = tmp_path / "file"
    with file.open("w") as opened:
        opened.write(f"{ALIASES}current-context: *a11\nresources: *a11\n")
        if reason != "aliases":
            opened.truncate(300 << 20)
    for read in (lambda: read_access({}, file=file), lambda: decryption_of(file)):
        with pytest.raises(BackstayError, match=reason):
            read()
