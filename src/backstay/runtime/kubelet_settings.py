"""Read a host's kubelet settings from its flags, configuration file and drop-in files.

Flags override the configuration, and later files override earlier ones. An unreadable file is treated as empty.
"""

import contextlib
import glob
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

lazy import yaml

_CONFIGURATIONS = (
    "/var/lib/kubelet/config.yaml",  # kubeadm
    "/etc/kubernetes/kubelet.conf",  # OpenShift
    "/etc/kubernetes/kubelet-config.yaml",  # Kubespray
)
_OF_THIS_NODE = "/var/lib/kubelet/instance-config.yaml"
_DROP_INS = ("/etc/kubernetes/kubelet.conf.d/**/*.conf", "/var/lib/rancher/*/agent/etc/kubelet.conf.d/**/*.conf")
_FILES_WITH_FLAGS = (
    "/var/lib/kubelet/kubeadm-flags.env",
    "/etc/default/kubelet",
    "/etc/sysconfig/kubelet",
    "/var/snap/microk8s/current/args/kubelet",
)
_RANCHER_CONFIGURATIONS = ("/etc/rancher/*/config.yaml", "/etc/rancher/*/config.yaml.d/*.yaml")
_FLAG = re.compile(r"""--([\w-]+)(?:=| +(?!-))["']?([^\s"']*)""")
_LARGEST_BYTES = 1 << 20


class ConfigurationFile(NamedTuple):
    """A KubeletConfiguration file in YAML or JSON. For a setting whose value is a mapping, a drop-in file is merged
    with the value from earlier files, whereas other files normally replace it.
    """

    content: bytes
    is_drop_in: bool = False

    def get(self, field: str) -> object:
        """Return the value of `field`, or None if the file does not set it."""
        return _field_in(self.content, field)


class KubeletSettings(NamedTuple):
    """The kubelet's flags, indexed by name without leading dashes, and its configuration files in the order in which it
    reads them.
    """

    flags: Mapping[str, str]
    files: Sequence[ConfigurationFile]

    def get(self, field: str, flag: str) -> str:
        """Return a setting given its configuration field name and flag name, or an empty string if it is not set."""
        if self.flags.get(flag):
            return self.flags[flag]
        values = (file.get(field) for file in reversed(self.files))
        return next((str(value) for value in values if value and isinstance(value, str | int)), "")


def read_kubelet_settings(root: Path, command_line: Mapping[str, str] | None = None) -> KubeletSettings:
    """Read the kubelet settings of the host at `root`. The `command_line` flags override the flags in the standard files."""
    flags = {**_flags_in_files(root), **(command_line or {})}
    configurations = [glob.escape(flags["config"])] if "config" in flags else _CONFIGURATIONS
    drop_ins = [f"{glob.escape(flags['config-dir'])}/**/*.conf"] if "config-dir" in flags else _DROP_INS
    files = [ConfigurationFile(content) for content in _contents(root, configurations)]
    files += [ConfigurationFile(content, is_drop_in=True) for content in _contents(root, (_OF_THIS_NODE, *drop_ins))]
    return KubeletSettings(flags, files)


def _flags_in_files(root: Path) -> dict[str, str]:
    flags: dict[str, str] = {}
    for content in _contents(root, _FILES_WITH_FLAGS):
        text = content.decode("utf-8-sig", errors="replace")
        flags.update(_FLAG.findall(re.sub("#.*", "", text)))
    for content in _contents(root, _RANCHER_CONFIGURATIONS):
        arguments = _field_in(content, "kubelet-arg") or _field_in(content, "kubelet-arg+") or []
        if not isinstance(arguments, list):
            arguments = [arguments]
        for argument in arguments:
            name, _, value = str(argument).lstrip("-").partition("=")
            flags[name] = value
    return flags


def _contents(root: Path, patterns: Sequence[str]) -> Iterator[bytes]:
    """Yield the contents of the matching files. The paths are untrusted, so they are normalised to prevent `..` from
    escaping `root`.
    """
    for pattern in patterns:
        relative = os.path.normpath(f"/{pattern}").lstrip("/")
        for name in sorted(glob.glob(relative, root_dir=root, recursive=True), key=lambda name: name.split("/")):
            with contextlib.suppress(OSError, ValueError), (root / name).open("rb") as file:
                yield file.read(_LARGEST_BYTES)


def _field_in(content: bytes, field: str) -> object:
    # Avoid importing the YAML parser if the field is absent. NUL bytes are removed because the kubelet also accepts
    # UTF-16.
    if field.encode() not in content.replace(b"\0", b""):
        return None
    with contextlib.suppress(yaml.YAMLError, ValueError, RecursionError):
        document = next(yaml.safe_load_all(content.replace(b"\t", b" ")), None)
        if isinstance(document, dict):
            return document.get(field)
    return None
