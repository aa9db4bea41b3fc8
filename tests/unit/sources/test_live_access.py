"""A user of a running etcd who can only read some keys reads these, and learns that others are missing."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages.results import Header, KeyValue, Permission, PermissionType, RangeResult
from backstay.sources import live_access
from backstay.sources.live import LiveSource
from backstay.sources.selection import Selection
from backstay.store.key_ranges import RangeSet, key_range
from backstay.text.values import ClusterId, LeaseId, MemberId, Revision

KEYS = (b"/other/secret", b"/payments/a", b"/payments/b", b"/search/a", b"/shop/a")
ROLES = {
    "pay": (Permission(PermissionType.READWRITE, b"/payments/", b"/payments0"),),
    "shop": (Permission(PermissionType.READ, b"/shop/a"), Permission(PermissionType.WRITE, b"/search/", b"/search0")),
}
HEADER = Header(ClusterId(1), MemberId(1), Revision(7), 1)


class RestrictedEtcd:
    """etcd's answers to the user `app` with both `ROLES`. Revisions before 4 are compacted."""

    def __init__(self, user: str) -> None:
        self.kv = self.auth = self
        self.options = SimpleNamespace(credentials=SimpleNamespace(user=user))

    def user_roles(self, name: str) -> tuple[str, ...]:
        assert name == "app"
        return tuple(ROLES)

    def role_permissions(self, role: str) -> tuple[Permission, ...]:
        return ROLES[role]

    def range(self, key: bytes, *, range_end: bytes = b"", revision: int = 0, **_: Any) -> RangeResult:
        wanted = key_range(key, range_end)
        readable = [each for role in ROLES.values() for each in role if each.kind is not PermissionType.WRITE]
        if not RangeSet(key_range(each.key, each.range_end) for each in readable).covers(wanted):
            raise errors.PermissionDenied("etcd's access control refused KV/Range")
        if 0 < revision < 4:
            raise errors.RevisionCompacted("compacted")
        found = [KeyValue(each, b"1", Revision(4), Revision(4), 1, LeaseId(0)) for each in KEYS if wanted.holds(each)]
        return RangeResult(HEADER, tuple(found), more=False, count=len(found))

    def range_pages(self, key: bytes, *, range_end: bytes, revision: int, **_: Any) -> list[RangeResult]:
        return [self.range(key or b"\0", range_end=range_end, revision=revision)]


def source(user: str = "app", *, in_part: bool = True) -> LiveSource:
    return LiveSource(cast("Client", RestrictedEtcd(user)), in_part=in_part)


def names(opened: LiveSource, selection: str = "") -> list[bytes]:
    return [each.key for each in opened.keys(Selection.parse(selection))]


def test_the_permitted_keys_are_read_and_the_others_are_named_as_missing() -> None:
    opened = source()
    assert names(opened) == [b"/payments/a", b"/payments/b", b"/shop/a"]
    assert names(opened, "/payments/b") == [b"/payments/b"]
    assert names(opened, "/other/") == []
    assert opened.count(Selection(), sizes=False).keys == 3
    assert (opened.revision, opened.compact_revision) == (7, 4)
    assert opened.get(b"/other/secret") is None
    assert list(opened.history(b"/other/secret")) == []
    (finding,) = opened.findings
    assert finding.sentence == "user app: can only read the keys with the prefix /payments/, the key /shop/a"


def test_a_command_that_needs_every_key_still_fails() -> None:
    """Otherwise a comparison would take the other keys for deleted."""
    opened = source(in_part=False)
    assert names(opened, "/payments/") == [b"/payments/a", b"/payments/b"]
    assert opened.revision == 7
    with pytest.raises(errors.BackstayError) as caught:
        names(opened)
    assert isinstance(caught.value, errors.PermissionDenied)


def test_without_a_user_name_the_error_of_etcd_stays() -> None:
    with pytest.raises(errors.BackstayError) as caught:
        assert source("").revision
    assert isinstance(caught.value, errors.PermissionDenied)


def test_a_range_that_is_no_prefix_is_named_with_both_ends() -> None:
    found = live_access.keys_withheld(cast("Client", RestrictedEtcd("app")), (key_range(b"/", b"/registry/secrets/"),))
    assert found.evidence == "can only read the keys from / up to but not including /registry/secrets/"


@pytest.mark.parametrize(
    ("page", "is_told"),
    [('{"node":{"dir":true,"nodes":[{"key":"/nginx"}]}}', True), ('{"node":{"dir":true}}', False), ("", False)],
)
def test_keys_of_the_old_api_are_named(page: str, is_told: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live_access, "read_page", lambda *_: page)
    client = SimpleNamespace(options=SimpleNamespace(endpoints=[None]))
    found = live_access.keys_of_version_2(cast("Client", client))
    assert (found is not None and "/nginx" in found.evidence) is is_told
