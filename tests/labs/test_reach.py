"""Whatever is typed in a lab, nobody outside is asked: neither a cluster of the learner nor the etcd of this machine."""

import json
from pathlib import Path

import pytest

from tests.support.commands.ordinary_user import OrdinaryUser
from tests.support.harness import peers

TYPED = 15


@pytest.mark.parametrize("kind", ["fence", "room"])
def test_no_real_cluster_is_reached(kind: str, learner: OrdinaryUser) -> None:
    etcd = learner.peer(peers.newest())
    done = learner.run(str(Path(__file__).with_name("reach.py")), kind, str(etcd))
    assert done.returncode == 0, done.stderr
    *typed, left = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(typed) >= TYPED
    for each in typed:
        assert not each["strangers"], each
    assert left == {"kept": {"precious": "yes"}}, "the real etcd was changed"
