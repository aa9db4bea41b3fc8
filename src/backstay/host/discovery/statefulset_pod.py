"""Discovers the etcd of a StatefulSet pod. This module runs in a separate backstay pod that mounts the same volumes,
and reads the etcd pod's settings from a file that must already exist (`FILE`).
"""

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
lazy from backstay.host.discovery.client_address import certified_hosts, verified_as
lazy from backstay.host.discovery.urls import host_of, urls_of
lazy from backstay.text.typed_json import from_json

FILE = POD_SETTINGS


@dataclass(frozen=True, slots=True, kw_only=True)
class PodSettings:
    """The settings of an etcd pod in a StatefulSet.

    `address` is the pod's cluster DNS name, if it has one. `aliases` are the endpoints under which this etcd appears in
    backstay.toml.
    """

    address: str
    image: str
    flags: Mapping[str, str]
    aliases: tuple[str, ...]


def read_pod(files: HostFiles) -> Installation:
    """Read the etcd installation from the pod settings file. Raises `OSError` or `ValueError` if the file is unreadable
    or invalid.
    """
    pod = from_json(PodSettings, json.loads(files.read(FILE)))
    service = systemd_unit.UnitService([FILE], "", {}, "/")
    found = systemd.describe(files, FILE, InstallationKind.STATEFULSET, pod.flags, service)
    own = _with_certified_name(found, _own_endpoint(found, pod.address))
    return replace(own, client_urls=(*own.client_urls, *pod.aliases), image=pod.image, version=version_of(pod.image))


def _with_certified_name(etcd: Installation, endpoint: Endpoint) -> Installation:
    """Return `etcd` with `endpoint` as its client URL. If etcd's certificate is valid only for an advertised name and
    not for the pod's name, adjust the URL or the name to verify so that TLS verification succeeds.
    """
    at_pod = replace(etcd, client_urls=(str(endpoint),))
    if not endpoint.is_tls:
        return at_pod
    certified = certified_hosts(etcd, [endpoint.host, *map(host_of, urls_of(etcd.flags, "advertise-client-urls"))])
    if not certified or endpoint.host in certified:
        return at_pod
    pod_name = endpoint.host.partition(".")[0]
    for host in certified:
        if host.partition(".")[0] == pod_name:
            return replace(etcd, client_urls=(str(replace(endpoint, host=host)),))
    return verified_as(at_pod, certified[0])


def _own_endpoint(etcd: Installation, address: str) -> Endpoint:
    """Return an endpoint that reaches this specific pod.

    The advertised client URL is often a Service that routes to any member, so the host of the peer URL is used instead.
    If that host is missing or is a loopback or wildcard address, `address` is used.
    """
    peer = urlsplit(etcd.flags.get("initial-advertise-peer-urls", "").partition(",")[0]).hostname or ""
    host = address if peer in (*etcd_flags.LOOPBACK, *etcd_flags.EVERYWHERE) else peer
    if not host:
        raise ValueError("the pod has no DNS name because the StatefulSet does not specify a serviceName")
    endpoints = [Endpoint.parse(url) for url in etcd.client_urls]
    outside = min(
        endpoints, key=lambda endpoint: (endpoint.is_unix, endpoint.host != host, endpoint.host in etcd_flags.LOOPBACK)
    )
    return replace(outside, host=host)
