"""The retention policy in a host's state directory."""

from datetime import timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from backstay.backups.retention.last_policy import last_policy, remember_policy
from backstay.policy.retention.policy import DEFAULT, Count, Policy, read_rules

GOLDEN = (Path(__file__).parents[3] / "data/history/policy.json").read_bytes()
POLICY = Policy(
    rules=read_rules("1h:14d, 1mo:1y"),
    counts=(Count("daily", 7), Count("weekly", 4)),
    all_within=timedelta(days=2),
    minimum_points=5,
    zone=ZoneInfo("Europe/Berlin"),
)


def test_each_cluster_has_its_policy_as_in_the_golden_file(tmp_path: Path) -> None:
    remember_policy(tmp_path, "shop", DEFAULT)
    remember_policy(tmp_path, "lab", DEFAULT)
    remember_policy(tmp_path, "shop", POLICY)
    assert (tmp_path / "policy-shop").read_bytes() == GOLDEN
    assert [last_policy(tmp_path, cluster) for cluster in ("shop", "lab", "new")] == [POLICY, DEFAULT, None]


def test_a_field_of_a_later_release_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "policy-shop").write_bytes(GOLDEN.replace(b"{", b'{"later": 1, ', 1))
    assert last_policy(tmp_path, "shop") == POLICY


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"\xff",
        GOLDEN[:40],
        GOLDEN.replace(b"daily", b"nightly"),
        GOLDEN.replace(b"Berlin", b"Nowhere"),
        GOLDEN.replace(b'"1h:14d"', b"7"),
        GOLDEN.replace(b"172800", b"1e99"),
    ],
)
def test_a_damaged_file_has_no_policy_and_is_replaced(data: bytes, tmp_path: Path) -> None:
    (tmp_path / "policy-shop").write_bytes(data)
    assert last_policy(tmp_path, "shop") is None
    remember_policy(tmp_path, "shop", POLICY)
    assert last_policy(tmp_path, "shop") == POLICY
