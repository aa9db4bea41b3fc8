"""Test inputs for `doctor` that describe a stopped etcd and a corrupt database."""

from pathlib import Path

from backstay.doctor.facts import StoredFacts
from tests.support.incidents.doctor_triggers import DAMAGE, no_answer
from tests.unit.doctor.healthy import live

DEAD = {"processes": (), "listeners": (), "live": live([no_answer()])}
DAMAGED = StoredFacts(Path("/var/lib/etcd/member/snap/db"), None, (DAMAGE,))
