"""Decides to which etcd of a host its API server belongs: to the one whose endpoint it uses.

A recovery stops the API server only together with that etcd, and `doctor` reports on it only there.
"""

import re

from backstay.cluster.certificates.inspect import CertificatePaths, read
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import EtcdHost, HostFiles, Installation, docker, static_pod, systemd, systemd_unit
from backstay.host.discovery.etcd_flags import hosts_of_cluster
from backstay.host.discovery.urls import host_of, port_of
from backstay.https.loopback import is_loopback

UNIT = f"{API_SERVER}.service"


def read_api_server(found: EtcdHost, files: HostFiles) -> Installation | None:
    """The API server's settings for etcd; None if the host has no API server. Raises `OSError` and `ValueError`."""
    for pod in found.pods_running(API_SERVER):
        return static_pod.read_api_server(files, files.host_path(pod.path))
    if unit := systemd_unit.find_unit(files, UNIT):
        return systemd.read_api_server_unit(files, unit)
    if server := docker.find_program(files, API_SERVER):
        return static_pod.describe_api_server(files, server.path, server.arguments, server.container.on_host)
    return None


def trusts(api_server: Installation, etcd: Installation) -> bool | None:
    """Whether the CA of `api_server` has signed the certificate of `etcd`; None if one of the two files is missing."""
    shown = etcd.paths.get("cert-file")
    return (
        read(CertificatePaths("", shown, authority=api_server.paths.get("etcd-cafile"))).is_issued_by_authority
        if shown
        else None
    )


def serves_kubernetes(etcd: Installation, found: EtcdHost, files: HostFiles) -> bool:
    """Whether the control plane of this host uses `etcd`, or may use it: through a proxy, or once a wrong address is corrected."""
    try:
        api_server = read_api_server(found, files)
    except OSError, ValueError:
        api_server = None
    if api_server is None:  # a container beside the etcd of a control plane belongs to an application
        return not etcd.container or all(other.container or not other.is_enabled for other in found.found)
    overrides = re.findall(r"(?<=[#;])[^;,]+", api_server.flags.get("etcd-servers-overrides", ""))
    urls = (*api_server.client_urls, *overrides)
    if any(_leads_to(url, etcd) for url in urls):
        return True
    if any(_leads_to(url, other) for url in api_server.client_urls for other in found.others_than(etcd)):
        return False
    own = {(url.partition(":")[0], port_of(url)) for url in etcd.client_urls}
    may_forward = (
        any((url.partition(":")[0], port_of(url)) in own for url in urls) and trusts(api_server, etcd) is not False
    )
    return may_forward or any(is_at_host_of(url, etcd) for url in urls)


def is_at_host_of(url: str, etcd: Installation) -> bool:
    """Whether `url` names the host of `etcd`, with any port."""
    return is_loopback(host_of(url)) or host_of(url) in map(host_of, etcd.client_urls)


def _leads_to(url: str, etcd: Installation) -> bool:
    """Whether `url` is an address of `etcd`, or of another member in its settings."""
    is_local = is_loopback(host_of(url)) and any(is_loopback(host_of(own)) for own in etcd.client_urls)
    return port_of(url) in map(port_of, etcd.client_urls) and (is_local or host_of(url) in hosts_of_cluster(etcd.flags))
