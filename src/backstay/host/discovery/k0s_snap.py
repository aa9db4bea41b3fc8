"""The settings of an etcd that another program starts (k0s, snap). In this case, the unit does not contain etcd's flags.

k0s always uses the same flags, with paths below its own --data-dir; the snap `etcd` uses a settings file.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence

from backstay.formats.go_yaml import load_yaml
from backstay.host.discovery import etcd_flags, systemd_unit
from backstay.host.discovery.default_route import own_address
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import K0sController

K0S_UNIT = "k0scontroller.service"
USUAL_CONTROLLER = K0sController("/var/lib/k0s", "/etc/k0s/k0s.yaml")
"""A controller with the default paths."""

_SETTINGS_OF_SNAP = "/var/snap/etcd/common/etcd.conf.yml"


def settings_from_command(files: HostFiles, words: Sequence[str]) -> Mapping[str, str] | None:
    """The settings of the etcd that the command `words` starts; None if it is not k0s or snap, or starts no etcd."""
    program = posixpath.basename(words[0]) if words else ""
    if program == "snap" and words[-2:] == ["run", "etcd"]:
        return {"config-file": _SETTINGS_OF_SNAP}
    if program == "k0s" and "controller" in words:
        controller = _controller(files, words)
        return _of_k0s(files, controller) if files.may_exist(f"{controller.data_dir}/etcd") else None
    return None


def find_controller(files: HostFiles) -> K0sController | None:
    """The controller that systemd runs on this host; None if there is none, or if its unit cannot be read."""
    unit = systemd_unit.find_unit(files, K0S_UNIT)
    if unit is None:
        return None
    try:
        service = systemd_unit.read_service(files, unit)
        return _controller(files, service.words, service.files) if "controller" in service.words else None
    except (OSError, ValueError):
        return None


def _controller(files: HostFiles, words: Sequence[str], sources: Sequence[str] = ()) -> K0sController:
    arguments = tuple(words[words.index("controller") + 1 :])
    flags = etcd_flags.of_words(arguments)
    data_dir = posixpath.normpath(flags.get("data-dir", USUAL_CONTROLLER.data_dir))
    configuration = flags.get("config") or flags.get("c") or USUAL_CONTROLLER.configuration
    try:
        settings = load_yaml(files.read(configuration))
    except (OSError, ValueError):
        settings = None
    storage = _setting(settings, "spec", "storage", "type") or ("kine" if flags.get("single") == "true" else "etcd")
    is_external = _setting(settings, "spec", "storage", "etcd", "externalCluster") is not None
    address = _setting(settings, "spec", "storage", "etcd", "peerAddress")
    return K0sController(
        data_dir,
        configuration,
        arguments,
        tuple(sources),
        peer_address=address if isinstance(address, str) else own_address(files),  # k0s determines it at each start
        has_etcd=files.is_present(f"{data_dir}/etcd") or (storage == "etcd" and not is_external),
    )


def _of_k0s(files: HostFiles, controller: K0sController) -> Mapping[str, str]:
    path, address = controller.data_dir, controller.peer_address
    certificates = f"{path}/pki/etcd"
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


def _setting(settings: object, *names: str) -> object:
    for name in names:
        settings = settings.get(name) if isinstance(settings, Mapping) else None
    return settings
