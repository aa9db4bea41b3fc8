"""The row of one host in the answer of `doctor --hosts`."""

from __future__ import annotations

from backstay.errors.unknown import Unknown
from backstay.remote import diagnosis
from tests.support.incidents.doctor_triggers import facts


def test_a_host_whose_checks_did_not_finish_is_not_called_down() -> None:
    blocked = facts(blocked=Unknown("etcd's files", "no answer in time"))
    assert diagnosis._state_of(blocked) == diagnosis.UNKNOWN
