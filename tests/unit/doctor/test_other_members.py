"""Which members exist besides that of this host."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from backstay.doctor.probes import members
from backstay.doctor.probes.deadline import Probes
from backstay.formats.membership import Member
from backstay.host import LocalHost
from backstay.host.discovery import discover
from backstay.recover import peers
from backstay.runtime.clock import SystemClock
from backstay.text.values import MemberId
from tests.unit.doctor.healthy import facts


@pytest.mark.parametrize(
    ("left", "expected"),
    [
        pytest.param(Member(MemberId(1), ("http://cp1:2380",), "cp1", ("http://cp1:2379",)), ["cp1"], id="this host was removed"),
        pytest.param(Member(MemberId(1), ("http://old:2380",), "old", ("http://old:2379",)), [], id="this host had another name"),
    ],
)  # fmt: skip
def test_a_single_member_in_the_store_is_another_one_if_the_settings_list_it(
    left: Member, expected: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unit = tmp_path / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    flags = "--name=cp2 --initial-advertise-peer-urls=http://cp2:2380 --initial-cluster=cp1=http://cp1:2380,cp2=http://cp2:2380"
    unit.write_text(f"[Service]\nExecStart=/usr/bin/etcd --data-dir=/data {flags}\n")
    installation = discover(tmp_path).chosen
    assert installation is not None
    monkeypatch.setattr(members, "present_store", lambda *given: SimpleNamespace(members=(left,)))
    monkeypatch.setattr(peers, "accepts", lambda url: False)
    found = members.ask_peers(
        facts(installation=installation, api_server=None), Probes(), LocalHost(tmp_path), SystemClock()
    )
    assert [each.name for each in found] == expected
