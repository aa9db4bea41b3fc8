"""A backup under another cluster name belongs to the same etcd only on evidence."""

from datetime import UTC, datetime

import pytest

from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup

LOCAL = "http://localhost:2379"


def backup(endpoint: str, member: int = 1, advertised: str = LOCAL) -> LastBackup:
    return LastBackup(
        id="a-1",
        name="a-1",
        cluster="etcd",
        location="near",
        time=datetime(2030, 1, 1, tzinfo=UTC),
        members=(Member(id=member, peer_urls=(), client_urls=(advertised,)),),
        state=Fingerprint(revision=3),
        endpoint=endpoint,
    )


@pytest.mark.parametrize(
    ("earlier", "new", "is_same"),
    [
        pytest.param(backup("http://127.0.0.1:2379"), backup(LOCAL), True, id="another name for the loopback"),
        pytest.param(backup(LOCAL), backup(LOCAL, member=2), True, id="founded again at its address"),
        pytest.param(backup(""), backup(LOCAL), True, id="remembered by an earlier release"),
        pytest.param(
            backup(LOCAL, advertised="http://10.0.0.1:2379"),
            backup("http://10.0.0.1:2379", advertised="http://10.0.0.1:2379"),
            True,
            id="now reached at its advertised address",
        ),
        pytest.param(backup(""), backup(LOCAL, member=2), False, id="another etcd that advertises the same"),
        pytest.param(backup(""), backup("http://127.0.0.1:12379"), False, id="equal ids behind a published port"),
        pytest.param(backup(LOCAL), backup("http://127.0.0.1:12379"), False, id="equal ids at two ports"),
        pytest.param(
            backup("http://10.0.0.1:2379"), backup("http://10.0.0.2:2379"), False, id="equal ids on two hosts"
        ),
    ],
)
def test_ids_and_addresses_identify_an_etcd_only_together(earlier: LastBackup, new: LastBackup, is_same: bool) -> None:
    assert new.is_of_same_etcd(earlier) == is_same
