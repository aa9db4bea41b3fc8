"""Determines whether MicroK8s stores Kubernetes objects in dqlite (the default) or in etcd.

The snap has one flags file per component, and the datastore is determined by the API server's `--etcd-servers`. dqlite
is served through a kine socket, which emulates only part of the etcd API and does not support snapshots.
"""

from backstay.host.discovery.default_route import own_address
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind
lazy from backstay.host.discovery import command_lines, etcd_flags, systemd, systemd_unit
lazy from backstay.host.discovery.static_pod import describe_api_server

DIRECTORY = "/var/snap/microk8s/current"
API_SERVER_FLAGS = f"{DIRECTORY}/args/kube-apiserver"
WHY = "this host runs MicroK8s, which stores Kubernetes objects in dqlite instead of etcd"
NEXT_STEP = "use the MicroK8s tools: back up dqlite with `microk8s dbctl backup` and restore it with `microk8s dbctl restore FILE`"

_ETCD_FLAGS = f"{DIRECTORY}/args/etcd"
_SOCKET_OF_DQLITE = "/kine.sock"
_OWN_ETCD = "//127.0.0.1:12379"


def has_dqlite(files: HostFiles) -> bool:
    """Check whether this host runs MicroK8s with dqlite."""
    try:
        return _SOCKET_OF_DQLITE in _etcd_servers(files)
    except OSError, ValueError:
        return False


def may_have_etcd(files: HostFiles) -> bool:
    """Check whether this host runs MicroK8s with a datastore that is not known to be dqlite."""
    return files.may_exist(API_SERVER_FLAGS) and not has_dqlite(files)


def read_etcd(files: HostFiles) -> Installation:
    """Return the bundled or external etcd that MicroK8s uses. Raises `OSError`, or `ValueError` if a flags file is invalid."""
    if _OWN_ETCD not in _etcd_servers(files):
        return describe_api_server(files, API_SERVER_FLAGS, _words(files, API_SERVER_FLAGS))
    settings = etcd_flags.of_words(_words(files, _ETCD_FLAGS))
    service = systemd_unit.UnitService([_ETCD_FLAGS], "", {}, DIRECTORY)
    return systemd.describe(files, _ETCD_FLAGS, InstallationKind.SETTINGS_FILE, settings, service)


def _etcd_servers(files: HostFiles) -> str:
    return etcd_flags.of_words(_words(files, API_SERVER_FLAGS)).get("etcd-servers", "")


def _words(files: HostFiles, path: str) -> list[str]:
    variables = {
        "SNAP_DATA": DIRECTORY,
        "SNAP_COMMON": "/var/snap/microk8s/common",
        "DEFAULT_INTERFACE_IP_ADDR": own_address(files) or "127.0.0.1",
    }
    lines = [line for line in files.read(path).splitlines() if not line.lstrip().startswith("#")]
    return command_lines.split_words(command_lines.expand_text("\n".join(lines), variables))
