"""The ports that the tests give to their servers."""

import itertools

import pytest

from tests.support.etcd import etcd_process
from tests.support.etcd.etcd_process import free_ports


def test_a_port_is_not_given_again_before_its_server_listens(monkeypatch: pytest.MonkeyPatch) -> None:
    """The search of another worker can arrive at the same ports."""
    given = free_ports(4)
    monkeypatch.setattr(etcd_process, "_CANDIDATES", itertools.chain(given, etcd_process._CANDIDATES))
    assert not set(free_ports(4)) & set(given)
