"""The etcd program for a command that drills."""

from collections.abc import Mapping
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.etcd_search import etcd_images, find_etcd_on
from backstay.errors.suggest import fragment
from backstay.host import LocalHost
from backstay.resolve.clusters import host_root


def etcd_for_drills(named: Path | None, environment: Mapping[str, str]) -> EtcdProgram | None:
    """The program of --etcd, else the etcd of this host; None if it has none. Raises `EtcdProgramMissing` for a bad --etcd."""
    return find_etcd_on(LocalHost(host_root(environment)), named, environment.get("PATH", ""))


def unused_images(environment: Mapping[str, str]) -> list[str]:
    """For a drill that has found no etcd: a note about each image called etcd, and how to use it."""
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
