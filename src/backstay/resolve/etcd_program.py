"""The etcd program for a command that drills."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.etcd_search import find_etcd_on
from backstay.host import LocalHost
from backstay.resolve.clusters import host_root


def etcd_for_drills(named: Path | None, environment: Mapping[str, str]) -> EtcdProgram | None:
    """The program of --etcd, else the etcd of this host; None if it has none. Raises `ETCD_PROGRAM_MISSING` for a bad --etcd."""
    return find_etcd_on(LocalHost(host_root(environment)), named, environment.get("PATH", ""))
