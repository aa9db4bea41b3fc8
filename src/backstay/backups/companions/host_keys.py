"""Read the EncryptionConfiguration that this host's API server is configured to use."""

from dataclasses import dataclass, field

from backstay.backups.companions.paths import ENCRYPTION
from backstay.backups.companions.places import layout_of, places_of
from backstay.cluster.api_server import read_api_server
from backstay.formats.go_yaml import yaml_text
from backstay.host.discovery import EtcdHost, HostFiles
from backstay.kube.keys import REGISTRY, clean_prefix


@dataclass(frozen=True, slots=True, kw_only=True)
class HostKeys:
    """An API server's EncryptionConfiguration. `path` is empty if none is configured. `text` is empty if none is
    configured or the file is missing.
    """

    path: str = ""
    text: str = field(default="", repr=False)
    etcd_prefix: str = REGISTRY
    has_api_server: bool = True


def read_host_keys(files: HostFiles, found: EtcdHost) -> HostKeys | None:
    """Read the EncryptionConfiguration of this host's API server. Returns None if it cannot be determined."""
    try:
        server = read_api_server(found, files)
        prefix = server.flags.get("etcd-prefix", REGISTRY) if server is not None else REGISTRY
        places = places_of(layout_of(files, found) or "etcd", files, found)
        path = next((place.pattern for place in places if place.kind == ENCRYPTION), "")
        text = yaml_text(files.read_bytes(path)) if path and files.may_exist(path) else ""
    except OSError, ValueError:
        return None
    return HostKeys(path=path, text=text, etcd_prefix=clean_prefix(prefix), has_api_server=bool(server or path))
