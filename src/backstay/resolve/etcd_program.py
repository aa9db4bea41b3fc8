"""Locate the etcd binary for commands that run a drill (restore test)."""

from collections.abc import Mapping
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.etcd_search import etcd_images, find_etcd_on
from backstay.errors.suggest import fragment
from backstay.host import LocalHost
from backstay.resolve.clusters import host_root


def etcd_for_drills(named: Path | None, environment: Mapping[str, str]) -> EtcdProgram | None:
    """Return the binary given with `--etcd`, or this host's etcd, or None if there is none. Raises `EtcdProgramMissing`
    if `--etcd` is invalid.
    """
    return find_etcd_on(LocalHost(host_root(environment)), named, environment.get("PATH", ""))


def unused_images(environment: Mapping[str, str]) -> list[str]:
    """Return hints for a drill (restore test) that could not find an etcd binary. There is one hint for each etcd
    container image on this host, explaining how to use the binary in that image.
    """
    return [
        f"the etcd binary in the image {name} was not used, either because the image may come from an untrusted pod "
        "or because the binary cannot run on this host. If you "
        + (
            f"trust the image, add `{fragment('--etcd {}', path)}`"
            if path
            else "trust the image, copy the binary out of it and add --etcd FILE"
        )
        for name, path in etcd_images(LocalHost(host_root(environment))).items()
    ]
