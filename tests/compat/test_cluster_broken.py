"""`cluster kill` and `cluster empty`: a member of a cluster on this machine is broken on purpose, and comes back."""

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.cluster.local import load_cluster, plan_empty
from backstay.cluster.local.cluster_json import Origin
from backstay.errors import BackstayError
from backstay.etcd import Client
from tests.support.harness.peers import Peer
from tests.support.server.acknowledged import held


def test_a_killed_member_restarts_and_an_emptied_member_joins_again(
    newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory = tmp_path / "lab"

    def cluster(verb: str, *words: object, status: int = 0) -> Any:
        capsys.readouterr()
        line = ["cluster", verb, *words, "--directory", directory, "-o", "json"]
        found = run([str(each) for each in line], {"PATH": os.environ["PATH"]})
        said = capsys.readouterr()
        assert found == status, said.err
        return json.loads(said.out) if said.out else said.err

    assert "cluster-absent" in cluster("kill", "1", status=2)
    cluster("up", "--etcd", newest_peer.etcd)
    try:
        whole = load_cluster(directory)
        _, second, third = whole.members
        with Client(whole.options()) as client:
            client.kv.put(b"a", b"1")
            ids = {each.name: each.member_id for each in client.cluster.members().members}
        grown = replace(whole, origin=Origin.DIRECTORY, source=tmp_path / "store")
        with pytest.raises(BackstayError, match="existed before the cluster"):
            plan_empty(grown, "1")
        assert "has no member named 'elsewhere'" in cluster("kill", "elsewhere", status=2)
        assert cluster("empty", third.name, "--dry-run")["moved_to"] and third.has_data
        killed = cluster("kill", second.name)
        assert killed["serves"] and killed["next_step"] == f"backstay cluster up --directory {directory}"
        emptied = cluster("empty", third.name, "--yes")
        assert not emptied["serves"] and emptied["has_quorum"] and not third.has_data
        assert Path(emptied["moved_to"]).is_dir()
        status = cluster("status", status=12)
        assert {each["name"]: each["is_emptied"] for each in status["members"]}[third.name]
        cluster("up")
        with Client(whole.options(third)) as client:
            assert held(client) == {"a": "1"}
            after = {each.name: each.member_id for each in client.cluster.members().members}
        assert after[second.name] == ids[second.name] and after[third.name] != ids[third.name]
        cluster("empty", 2, "--yes")
        assert not cluster("empty", 3, "--yes")["has_quorum"]
        assert "--adopt-log" in cluster("up", status=75)
    finally:
        cluster("down", "--purge", "--yes")
    assert not directory.exists()
