"""Determines which etcd instance on a host the API server uses, based on its configured endpoints.

A recovery normally stops the API server only when recovering that instance, and `doctor` normally reports on it only
for that instance.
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
    """Return the API server's etcd settings, or None if the host has no API server. Raise `OSError` or `ValueError` if
    the settings cannot be read.
    """
    for pod in found.pods_running(API_SERVER):
        return static_pod.read_api_server(files, files.host_path(pod.path))
    if unit := systemd_unit.find_unit(files, UNIT):
        return systemd.read_api_server_unit(files, unit)
    if server := docker.find_program(files, API_SERVER):
        return static_pod.describe_api_server(files, server.path, server.arguments, server.container.on_host)
    return None


def trusts(api_server: Installation, etcd: Installation) -> bool | None:
    """Check whether etcd's server certificate was signed by the CA that `api_server` trusts. Return None if either file
    is missing.
    """
    shown = etcd.paths.get("cert-file")
    return (
        read(CertificatePaths("", shown, authority=api_server.paths.get("etcd-cafile"))).is_issued_by_authority
        if shown
        else None
    )


def serves_kubernetes(etcd: Installation, found: EtcdHost, files: HostFiles) -> bool:
    """Check whether this host's Kubernetes control plane uses the given etcd instance. This includes cases in which the
    API server may connect through a proxy, or appears to have a wrong address for this instance.
    """
    try:
        api_server = read_api_server(found, files)
    except OSError, ValueError:
        api_server = None
    # Assume that an etcd container running alongside a control plane's etcd belongs to an application.
    if api_server is None:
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
    """Check whether `url` points to the host that `etcd` runs on, ignoring the port."""
    return is_loopback(host_of(url)) or host_of(url) in map(host_of, etcd.client_urls)


def _leads_to(url: str, etcd: Installation) -> bool:
    """Check whether `url` is an address of `etcd` or of another member listed in its settings."""
    is_local = is_loopback(host_of(url)) and any(is_loopback(host_of(own)) for own in etcd.client_urls)
    return port_of(url) in map(port_of, etcd.client_urls) and (is_local or host_of(url) in hosts_of_cluster(etcd.flags))
