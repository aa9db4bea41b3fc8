"""Whoever takes a known wrong turn reads the sentence that belongs to it, and the lab is not solved."""

import json
from pathlib import Path

import pytest

from backstay.lab.definition import NAMES
from tests.labs.take_wrong_turns import wrong_turns
from tests.support.commands.ordinary_user import OrdinaryUser
from tests.support.harness import peers

TAKER = Path(__file__).with_name("take_wrong_turns.py")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("lab", NAMES)
def test_the_judge_names_the_wrong_turn(lab: str, learner: OrdinaryUser) -> None:
    learner.environment["OLD_ETCDCTL"] = str(learner.peer(peers.peer(peers.VERSIONS[0])).with_name("etcdctl"))
    done = learner.run(str(TAKER), lab, "etcd", str(learner.peer(peers.newest())), seconds=500)
    assert done.returncode == 0, done.stderr
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(results) == len(wrong_turns(lab))
    for result in results:
        assert not result["solved"], result["turn"]
        assert any(result["wanted"] in each for each in result["said"]), json.dumps(result, indent=1)
