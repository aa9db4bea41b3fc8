"""The page of the Python client: every block runs, in order, on a real etcd and on `backstay serve`."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.server.etcd_server import BackstayServer

PAGE = Path(__file__).parents[2] / "docs" / "guide" / "client.md"
BLOCKS = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)


@pytest.fixture(scope="module", params=[EtcdProcess, BackstayServer], ids=["etcd", "backstay"])
def address(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with request.param(peers.newest(), tmp_path_factory.mktemp("client") / "data") as server:
        yield server.endpoint


def test_every_block_of_the_page_runs(address: str, capsys: pytest.CaptureFixture[str]) -> None:
    names: dict[str, object] = {}
    for block in BLOCKS:
        exec(compile(block.replace("localhost:2379", address), str(PAGE), "exec"), names)
    said = capsys.readouterr().out.splitlines()
    assert said[0].startswith("blue ")
    assert said[1:4] == ["shop/apples 5", "shop/pears 7", "2 deleted"]
    assert said[4:] == ["shop/apples b'4' before: None", "the leader is host-1:8080", "b'red'", "blue"]
