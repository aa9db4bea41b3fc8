"""The settings of an etcd that another program starts (k0s, snap). In this case, the unit does not contain etcd's flags.

`systemd` calls it. k0s always uses the same flags, with paths below its own --data-dir; the snap `etcd` uses a settings file.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence

from backstay.formats.go_yaml import load_yaml
from backstay.host.discovery import etcd_flags
from backstay.host.discovery.default_route import own_address
from backstay.host.discovery.host_files import HostFiles, Presence

K0S_UNIT = "k0scontroller.service"

_K0S_DIRECTORY = "/var/lib/k0s"
_K0S_SETTINGS = "/etc/k0s/k0s.yaml"
_SETTINGS_OF_SNAP = "/var/snap/etcd/common/etcd.conf.yml"


def settings_from_command(files: HostFiles, words: Sequence[str]) -> Mapping[str, str] | None:
    """The settings of the etcd that the command `words` starts; None if it is not k0s or snap, or starts no etcd."""
    program = posixpath.basename(words[0]) if words else ""
    if program == "snap" and words[-2:] == ["run", "etcd"]:
        return {"config-file": _SETTINGS_OF_SNAP}
    if program == "k0s" and "controller" in words:
        arguments = etcd_flags.of_words(words)
        return _of_k0s(files, arguments.get("data-dir", _K0S_DIRECTORY), arguments.get("config", _K0S_SETTINGS))
    return None


def _of_k0s(files: HostFiles, path: str, configuration: str) -> Mapping[str, str] | None:
    if files.presence(f"{path}/etcd") is Presence.ABSENT:
        return None  # this k0s keeps Kubernetes' objects in SQLite or in another database
    certificates = f"{path}/pki/etcd"
    address = _peer_address(files, configuration)
    peers = f"https://{f'[{address}]' if ':' in address else address}:2380"
    return {
        "name": files.read("/etc/hostname").strip() if files.is_present("/etc/hostname") else etcd_flags.DEFAULT_NAME,
        "data-dir": f"{path}/etcd",
        "listen-client-urls": "https://127.0.0.1:2379",
        "advertise-client-urls": "https://127.0.0.1:2379",
        **({"listen-peer-urls": peers, "initial-advertise-peer-urls": peers} if address else {}),
        "cert-file": f"{certificates}/server.crt",
        "key-file": f"{certificates}/server.key",
        "trusted-ca-file": f"{certificates}/ca.crt",
        "peer-cert-file": f"{certificates}/peer.crt",
        "peer-key-file": f"{certificates}/peer.key",
        "peer-trusted-ca-file": f"{certificates}/ca.crt",
    }


def _peer_address(files: HostFiles, configuration: str) -> str:
    """The address from k0s' settings file, else this host's own address, which k0s determines at each start."""
    try:
        value = load_yaml(files.read(configuration))
    except (OSError, ValueError):
        value = None
    for name in ("spec", "storage", "etcd", "peerAddress"):
        value = value.get(name) if isinstance(value, Mapping) else None
    return value if isinstance(value, str) else own_address(files)
