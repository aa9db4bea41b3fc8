"""A compaction may drop unsaved changes only if etcd is running out of space."""

import pytest

from backstay.defragment.urgency import MemberSpace, urgency_of

HEALTHY = MemberSpace("cp1", database=10, quota=100, disk=1000, free_disk=500)


@pytest.mark.parametrize(
    ("member", "reason"),
    [
        (HEALTHY._replace(database=79), ""),
        (HEALTHY._replace(database=80), "has used 80% of its quota"),
        (HEALTHY._replace(free_disk=100), ""),
        (HEALTHY._replace(free_disk=99), "has less than 10% free disk space"),
        (MemberSpace("cp1", database=1 << 40), ""),
        (HEALTHY._replace(quota=-1), ""),
    ],
)
def test_any_member_at_a_threshold_makes_a_compaction_urgent(member: MemberSpace, reason: str) -> None:
    assert urgency_of([HEALTHY, member], has_no_space=False).removeprefix("the member at cp1 ") == reason


def test_a_nospace_alarm_makes_a_compaction_urgent() -> None:
    assert "NOSPACE" in urgency_of([], has_no_space=True)
