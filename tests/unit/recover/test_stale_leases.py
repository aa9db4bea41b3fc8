"""Which leases a recovery drops, and what its plan says about them."""

from dataclasses import replace
from datetime import timedelta

import pytest

from backstay.recover.bootstrap.stale_leases import lease_notices, longest_stale_ttl
from backstay.snapshot.contents import Contents
from backstay.snapshot.restore.leases import LeaseGroup, describe_leases
from backstay.snapshot.restore.source_check import SourceFacts, facts_of_contents
from backstay.text.values import Revision

DAY = 24 * 3600


def source(*ttls: int) -> SourceFacts:
    facts = facts_of_contents(
        Contents(), description="", file_size=0, revision=Revision(9), compact_revision=Revision(0)
    )
    groups = (LeaseGroup(ttl=ttl, lease_count=1, key_count=1, first_keys=(f"/of-{ttl}",)) for ttl in ttls)
    return replace(facts, lease_groups=tuple(groups))


@pytest.mark.parametrize(
    ("age", "longest"),
    [(None, 3600), (-DAY, 3600), (0, 3600), (3601, 3600), (3601.5, 3601), (DAY, 3601), (DAY + 1, DAY)],
)
def test_a_lease_is_stale_if_it_lasts_at_most_an_hour_or_less_than_the_age(age: float | None, longest: int) -> None:
    span = None if age is None else timedelta(seconds=age)
    assert longest_stale_ttl(source(30, 3600, 3601, DAY), span, is_complete=False) == longest


def test_complete_data_and_long_leases_are_kept() -> None:
    assert longest_stale_ttl(source(30), None, is_complete=True) == 0
    assert longest_stale_ttl(source(DAY), None, is_complete=False) == 0


def test_the_plan_names_the_keys_that_it_drops_and_those_that_it_keeps() -> None:
    dropped, kept = lease_notices(source(30, 60, DAY), 60, is_complete=False, keeps_all=False)
    assert dropped.startswith("drops 2 leases with 2 keys (/of-30, /of-60)")
    assert "--lease keep" in dropped
    assert kept.startswith("keeps 1 lease with 1 key (/of-86400)")
    (warning,) = lease_notices(source(30), 30, is_complete=False, keeps_all=True)
    assert warning.startswith("keeps 1 lease with 1 key (/of-30), so any lock")
    assert not list(lease_notices(source(30), 0, is_complete=True, keeps_all=False))


def test_keys_that_are_not_listed_are_counted() -> None:
    group = LeaseGroup(ttl=5, lease_count=2, key_count=12, first_keys=("a", "b"))
    assert describe_leases([group]) == "2 leases with 12 keys (a, b, and 10 more)"
