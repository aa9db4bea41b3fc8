"""Determines the settings of an etcd started by k0s or snap, whose systemd units do not contain etcd's flags.

k0s uses a fixed set of flags with paths under its own `--data-dir`. The `etcd` snap uses a configuration file.
"""

import contextlib
import os
import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

lazy from cryptography import x509

from backstay.host.discovery import etcd_flags, systemd_unit
from backstay.host.discovery.default_route import first_address, local_addresses
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.installation import Installation, InstallationKind, K0sController
lazy from backstay.formats.go_yaml import load_yaml

K0S_UNIT = "k0scontroller.service"
OPENRC_SCRIPT = "/etc/init.d/k0scontroller"
USUAL_CONTROLLER = K0sController("/var/lib/k0s", "/etc/k0s/k0s.yaml")
"""A k0s controller with the default paths."""

_RUN_DIRECTORY = "/run/k0s"
_SKIPPED_INTERFACES = ("vxlan.calico", "kube-bridge", "dummyvip0", "veth", "cali")
"""The interfaces that k0s ignores when choosing an address: pod networks and its load balancer."""
_SETTINGS_OF_SNAP = "/var/snap/etcd/common/etcd.conf.yml"


def settings_from_command(files: HostFiles, words: Sequence[str]) -> Mapping[str, str] | None:
    """Return the settings of the etcd that a k0s or snap command starts, or None for any other command or if it does
    not start etcd.
    """
    program = posixpath.basename(words[0]) if words else ""
    if program == "snap" and words[-2:] == ["run", "etcd"]:
        return {"config-file": _SETTINGS_OF_SNAP}
    if program == "k0s" and "controller" in words:
        return etcd_settings(files, _controller(files, words))
    return None


def find_controller(files: HostFiles) -> K0sController | None:
    """Find this host's k0s controller. Return None if there is none or its systemd unit cannot be read.

    Without a unit, the flags are taken from the running process or the OpenRC script. If neither exists, the default
    paths are assumed.
    """
    if (unit := systemd_unit.find_unit(files, K0S_UNIT)) is not None:
        with contextlib.suppress(OSError, ValueError):
            service = systemd_unit.read_service(files, unit)
            if "controller" in service.words:
                return replace(
                    _controller(files, service.words, service.files),
                    has_unit=True,
                    variables=tuple(service.variables.items()),
                )
        return None
    script = _words_of_script(files)
    if words := _words_of_process(files) or script:
        return _controller(files, words, [OPENRC_SCRIPT] if script else [])
    return _controller(files, ["controller"]) if files.may_exist(f"{USUAL_CONTROLLER.data_dir}/etcd") else None


def is_of_k0s(etcd: Installation) -> bool:
    """Check whether this etcd is started by a k0s controller."""
    return etcd.unit == K0S_UNIT or etcd.kind is InstallationKind.K0S


def etcd_settings(files: HostFiles, controller: K0sController) -> Mapping[str, str] | None:
    """Return the flags with which `controller` starts etcd, or None if it has never started etcd."""
    path, address = controller.data_dir, controller.peer_address
    certificates = f"{path}/pki/etcd"
    if not (files.may_exist(f"{path}/etcd") or (controller.has_etcd and files.is_present(f"{certificates}/ca.crt"))):
        return None
    peers = f"https://{f'[{address}]' if ':' in address else address}:2380"
    return {
        "name": _host_name(files),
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
        **_extra_flags(files, controller, "storage", "etcd"),
    }


def api_server_flags(files: HostFiles, controller: K0sController) -> Mapping[str, str]:
    """Return the flags that determine the address of the k0s controller's API server."""
    api = _setting(_configuration(files, controller.configuration), "spec", "api")
    flags = {"secure-port": str(_setting(api, "port") or "")}
    if _setting(api, "onlyBindToAddress") is True:
        flags["bind-address"] = str(_setting(api, "address") or first_address(files, _SKIPPED_INTERFACES))
    return {**flags, **_extra_flags(files, controller, "api")}


def _words_of_process(files: HostFiles) -> list[str]:
    """Return the command line of the running k0s controller. k0s writes PID files only for its children, so it is found
    as their parent.
    """
    for pid_file in files.names(_RUN_DIRECTORY, "*.pid"):
        with contextlib.suppress(OSError, ValueError, IndexError):
            parent = files.read(f"/proc/{int(files.read(pid_file))}/stat").rpartition(")")[2].split()[1]
            words = os.fsdecode(files.read_bytes(f"/proc/{parent}/cmdline")).rstrip("\0").split("\0")
            if "controller" in words and files.path(f"/proc/{parent}").stat().st_uid in (0, os.geteuid()):
                return words
    return []


def _words_of_script(files: HostFiles) -> list[str]:
    """Return the arguments in the OpenRC script written by `k0s install controller`."""
    with contextlib.suppress(OSError, ValueError):
        if found := re.search(r'(?m)^command_args="(.*)"$', files.read(OPENRC_SCRIPT)):
            words = shlex.split(found[1])
            return words if "controller" in words else []
    return []


def _controller(files: HostFiles, words: Sequence[str], sources: Sequence[str] = ()) -> K0sController:
    arguments = tuple(words[words.index("controller") + 1 :])
    flags = etcd_flags.of_words(arguments)
    data_dir = posixpath.normpath(flags.get("data-dir", USUAL_CONTROLLER.data_dir))
    configuration = flags.get("config") or flags.get("c") or USUAL_CONTROLLER.configuration
    settings = _configuration(files, configuration)
    storage = _setting(settings, "spec", "storage", "type") or ("kine" if flags.get("single") == "true" else "etcd")
    is_external = _setting(settings, "spec", "storage", "etcd", "externalCluster") is not None
    address = _setting(settings, "spec", "storage", "etcd", "peerAddress")
    return K0sController(
        data_dir,
        configuration,
        arguments,
        tuple(sources),
        peer_address=address if isinstance(address, str) else _default_peer_address(files, data_dir),
        has_etcd=files.is_present(f"{data_dir}/etcd") or (storage == "etcd" and not is_external),
    )


def _default_peer_address(files: HostFiles, data_dir: str) -> str:
    """Return the peer address that k0s uses if `peerAddress` is not set, which is the first interface's address.

    k0s writes the address to the peer certificate on every start, so the certificate is preferred as long as this host
    still has that address.
    """
    with contextlib.suppress(OSError, ValueError, x509.ExtensionNotFound):
        certificate = x509.load_pem_x509_certificate(files.read_bytes(f"{data_dir}/pki/etcd/peer.crt"))
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        own = {str(address) for address in names.get_values_for_type(x509.IPAddress) if not address.is_loopback}
        if len(present := own.intersection(local_addresses(files))) == 1:
            return present.pop()
    return first_address(files, _SKIPPED_INTERFACES)


def _host_name(files: HostFiles) -> str:
    """Return the hostname that k0s uses, which comes from the kernel and may differ from `/etc/hostname`.

    Under an alternative root, read `/etc/hostname` instead, because the kernel would return the container's hostname.
    """
    try:
        return files.read("/proc/sys/kernel/hostname" if files.root == Path("/") else "/etc/hostname").strip()
    except OSError, ValueError:
        return etcd_flags.DEFAULT_NAME


def _configuration(files: HostFiles, path: str) -> object:
    try:
        return load_yaml(files.read_bytes(path))
    except OSError, ValueError:
        return None


def _extra_flags(files: HostFiles, controller: K0sController, *section: str) -> dict[str, str]:
    """Return the flags in `extraArgs`, which override the k0s defaults."""
    flags = _setting(_configuration(files, controller.configuration), "spec", *section, "extraArgs")
    return {str(name): str(value) for name, value in flags.items()} if isinstance(flags, Mapping) else {}


def _setting(settings: object, *names: str) -> object:
    for name in names:
        settings = settings.get(name) if isinstance(settings, Mapping) else None
    return settings
