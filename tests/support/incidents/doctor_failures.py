"""The facts of a dead and of a damaged etcd."""

from pathlib import Path

from backstay.doctor.facts import StoredFacts
from tests.support.incidents.doctor_triggers import DAMAGE, no_answer
from tests.unit.doctor.healthy import live

DEAD = {"processes": (), "listeners": (), "live": live([no_answer()])}
DAMAGED = StoredFacts(Path("/var/lib/etcd/member/snap/db"), None, (DAMAGE,))
