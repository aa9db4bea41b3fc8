"""The judge looks at facts, never at typed commands: whoever solves a lab in a way of his own has solved it."""

import json
from pathlib import Path

import pytest

from backstay.lab.definition import NAMES
from tests.support.commands.ordinary_user import OrdinaryUser
from tests.support.harness import peers


@pytest.mark.parametrize(("lab", "kind"), [*((each, "room") for each in NAMES), ("friday", "fence")])
def test_a_lab_is_solved_by_other_means_too(lab: str, kind: str, learner: OrdinaryUser) -> None:
    etcd = learner.peer(peers.newest())
    done = learner.run(str(Path(__file__).with_name("solve_otherwise.py")), lab, kind, str(etcd))
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert not result["changed"], "the judge changes nothing"
    assert result["solved"], json.dumps(result, indent=1)
