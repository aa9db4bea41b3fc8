"""`backstay version` says which implementation runs, and why it is Python where it is; so do the server's log and metrics."""

import json
import urllib.request
from pathlib import Path

import pytest

import backstay
from backstay.runtime import native
from tests.support.commands.subprocess_cli import backstay as run
from tests.support.harness.peers import Peer
from tests.support.server.etcd_server import BackstayServer


def test_the_extension_is_named_unless_it_is_absent_or_turned_off() -> None:
    answer = json.loads(run("version", "-o", "json").stdout)
    assert answer["version"] == backstay.__version__
    assert (answer["implementation"], answer["reason"]) == (native.IMPLEMENTATION, native.absent or "")
    off = json.loads(run("version", "-o", "json", **{native.SWITCH: "0"}).stdout)
    assert (off["implementation"], off["reason"]) == ("python", "the extension is disabled by BACKSTAY_NATIVE=0")
    assert (
        "implementation: python (the extension is disabled by BACKSTAY_NATIVE=0)"
        in run("version", **{native.SWITCH: "0"}).stdout
    )


@pytest.mark.slow
def test_a_server_says_the_same_in_its_log_and_metrics(implementation: str, newest_peer: Peer, tmp_path: Path) -> None:
    with BackstayServer(newest_peer, tmp_path / "data") as server:
        with urllib.request.urlopen(f"{server.endpoint}/metrics", timeout=30) as page:
            text = page.read().decode()
        assert f'"implementation":"{implementation}"' in server.log_path.read_text()
    assert f'backstay_implementation{{implementation="{implementation}",reason="' in text
