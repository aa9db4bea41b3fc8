"""Which of the members that a host remembers have left its cluster."""

from datetime import UTC, datetime

import pytest

from backstay.formats.membership import Member
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.jobs.recovery.own_backups import former_members
from backstay.text.values import MemberId

RECOVERY = RecoveryRecord(member="a", source_revision=5, raised_to=1005)


def backup(state: Fingerprint, *names: str) -> LastBackup:
    members = tuple(Member(MemberId(0), (f"https://{name}:2380",), name) for name in names)
    return LastBackup(
        id="", name="", cluster="eu", location="", time=datetime(2030, 1, 1, tzinfo=UTC), members=members, state=state
    )


@pytest.mark.parametrize(
    ("alone", "former"),
    [
        (Fingerprint(revision=60), {"cp2"}),
        (Fingerprint(revision=1005, recoveries=(RECOVERY,)), {"cp2"}),
        (Fingerprint(revision=3), set()),
    ],
    ids=["removed", "recovered", "emptied"],
)
def test_a_member_has_left_if_the_data_went_on_without_it(alone: Fingerprint, former: set[str]) -> None:
    assert former_members([[backup(Fingerprint(revision=50), "cp1", "cp2")], [backup(alone, "cp1")]]) == former
