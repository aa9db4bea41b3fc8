"""Each lab is solved by its reference solution, and by nothing less. `make labs` proves all of them with both engines."""

import json

import pytest

from backstay.lab.definition import NAMES
from tests.support.commands.ordinary_user import OrdinaryUser
from tests.support.harness import peers

IN_INTEGRATION = (("namespace", "etcd"), ("exam", "backstay"), ("quota", "etcd"))


@pytest.mark.parametrize(
    ("lab", "tools"),
    [
        pytest.param(lab, tools, marks=[pytest.mark.integration] if (lab, tools) in IN_INTEGRATION else [])
        for lab in NAMES
        for tools in ("etcd", "backstay")
    ],
)
def test_a_lab_is_solved_by_its_reference_solution(lab: str, tools: str, learner: OrdinaryUser) -> None:
    etcd = learner.peer(peers.newest())
    done = learner.run("-m", "backstay", "lab", "prove", lab, "--with", tools, "--etcd", str(etcd), "-o", "json")
    assert done.returncode == 0, done.stderr
    proof = json.loads(done.stdout)
    assert proof["held_untouched"] == 0
    assert proof["facts"] >= 4
