"""The printed steps of a distribution name each host once, and this host first."""

import pytest

from backstay.formats.membership import Member
from backstay.recover.distributions.prepare import _nodes, _with_later
from backstay.recover.distributions.procedure import Node
from backstay.text.values import MemberId


@pytest.mark.parametrize("suffix", ["", "-9f3c2a71"], ids=["k0s", "k3s"])
def test_hosts_whose_names_end_in_eight_digits_are_told_apart(suffix: str) -> None:
    members = [
        Member(MemberId(number), (f"https://10.0.0.{number}:2380",), f"cp-0000000{number}{suffix}")
        for number in (1, 2, 3)
    ]
    nodes = _with_later(_nodes(members[:2], Node("cp-00000002", "192.168.0.2")), members)
    assert [node.address for node in nodes] == ["10.0.0.2", "10.0.0.1", "10.0.0.3"]
