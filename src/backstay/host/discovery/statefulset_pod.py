"""Reads the etcd of a StatefulSet's pod, inside a pod of backstay with the same volumes. The session there writes `FILE` first."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from backstay.durable.state_directory import POD_SETTINGS
from backstay.etcd.connection_options import Endpoint
from backstay.host.discovery import etcd_flags, systemd, systemd_unit
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind
from backstay.host.discovery.pod_manifest import version_of
from backstay.text.typed_json import from_json

FILE = POD_SETTINGS


@dataclass(frozen=True, slots=True, kw_only=True)
class PodSettings:
    """`address` is the pod's name in the DNS of the cluster, if it has one.

    `aliases` are the endpoints by which backstay.toml knows its etcd.
    """

    address: str
    image: str
    flags: Mapping[str, str]
    aliases: tuple[str, ...]


def read_pod(files: HostFiles) -> Installation:
    """Raises `OSError` and `ValueError`."""
    pod = from_json(PodSettings, json.loads(files.read(FILE)))
    service = systemd_unit.UnitService([FILE], "", {}, "/")
    found = systemd.describe(files, FILE, InstallationKind.STATEFULSET, pod.flags, service)
    return replace(
        found, client_urls=(_own_url(found, pod.address), *pod.aliases), image=pod.image, version=version_of(pod.image)
    )


def _own_url(etcd: Installation, address: str) -> str:
    """A pod often advertises its Service too, which leads to any member. Its peer URL always leads to the pod itself."""
    peer = urlsplit(etcd.flags.get("initial-advertise-peer-urls", "").partition(",")[0]).hostname or ""
    host = address if peer in (*etcd_flags.LOOPBACK, *etcd_flags.EVERYWHERE) else peer
    if not host:
        raise ValueError("the pod has no name in DNS, because the StatefulSet has no serviceName")
    endpoints = [Endpoint.parse(url) for url in etcd.client_urls]
    outside = min(
        endpoints, key=lambda endpoint: (endpoint.is_unix, endpoint.host != host, endpoint.host in etcd_flags.LOOPBACK)
    )
    return str(replace(outside, host=host))
