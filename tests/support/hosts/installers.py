"""Loads the table of installers in tests/data/installers and generates the files that each installer uses to run etcd."""

import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from tests.support.hosts.host_layouts import pod
from tests.support.kubernetes.encrypted_values import configuration

JOURNAL = "/var/log/unit.log"
_DATA = Path(__file__).parents[2] / "data" / "installers"
_OF_KUBEADM = (_DATA / "kubeadm-etcd.yaml").read_text()
_SECURITY = ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")


@dataclass(frozen=True, kw_only=True)
class Installer:
    """A description of how one installer sets up etcd. `form` specifies how it passes `flags` to etcd, and `client`
    holds the paths of the administrator's certificate and key.
    """

    source: str
    assumed: str = ""
    form: str
    flags: str
    settings_file: str = ""
    manifest: str = ""
    files: Mapping[str, str] = field(default_factory=dict)
    program: str = "etcd"
    beside: Sequence[str] = ()
    """The other processes that run alongside etcd on the host."""
    log: str = JOURNAL
    log_suffix: str = ""
    starts_together: bool = False
    """Whether all members start together. If false, one member starts alone and the others are added afterwards."""
    is_hidden: bool = False
    """Whether backstay runs in a pod, from which it cannot see etcd's process or log."""
    has_password: bool = False
    pki: str = ""
    client: Sequence[str] = ()
    pki_mode: int = 0
    key_mode: int = 0
    data_mode: int = 0o700
    certificate_days: int = 0
    encryption: str = ""
    """The encryption provider and key name used for Secrets."""
    encryption_file: str = ""

    def flags_of(self, name: str, address: str, members: str, *, joins: bool) -> dict[str, str]:
        """Return the etcd flags for one member. `members` lists the members in the format of `--initial-cluster`. If
        `joins` is true, the member is configured to join an existing cluster.
        """
        words = self.flags.format(name=name, address=address, members=members, pki=self.pki).split()
        flags = dict(word.split("=", 1) for word in words) | {"name": name}
        return flags | {"initial-cluster": members, "initial-cluster-state": "existing"} if joins else flags

    def command(self, flags: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
        """Return etcd's command-line arguments and environment variables."""
        if self.form == "variables":
            return [], {f"ETCD_{name.upper().replace('-', '_')}": value for name, value in flags.items()}
        if self.form == "config-file":
            return [f"--config-file={self.settings_file}"], {}
        return [f"--{name}={value}" for name, value in sorted(flags.items())], {}

    def client_of(self, name: str) -> list[str]:
        return [path.format(pki=self.pki, name=name) for path in self.client]

    def files_of(self, flags: Mapping[str, str]) -> dict[str, str]:
        """Return the contents of a member's files, excluding its certificates, keyed by path."""
        arguments, variables = self.command(flags)
        files = dict(self.files)
        mounts = {path: path for path in (flags["data-dir"], self.pki)}
        if self.form == "kubeadm":
            manifest = yaml.safe_load(_OF_KUBEADM.replace("https://10.9.0.1:2379", flags["advertise-client-urls"]))
            manifest["spec"]["containers"][0]["command"] = ["etcd", *arguments]
            files[self.settings_file] = yaml.safe_dump(manifest)
        elif self.form == "config-file":
            files[self.settings_file] = _config_file(flags)
        elif self.settings_file:
            variables |= zip(("ETCDCTL_CERT", "ETCDCTL_KEY"), self.client_of(flags["name"]), strict=True)
            files[self.settings_file] = "".join(f"{name}={value}\n" for name, value in variables.items())
        if self.form == "shell":
            script = f"exec nice -n -19 ionice -c2 -n0 etcd {' '.join(arguments)}"
            files[self.manifest] = pod("etcd", ["/bin/sh", "-c", script], mounts, "openshift-etcd")
            files |= _other_pods_of_openshift()
        elif self.manifest:
            files[self.manifest] = pod("etcd", ["etcd", *arguments], mounts)
        if self.encryption_file:
            files[self.encryption_file] = configuration(f"{self.encryption}:a", "identity")
        return files


def _other_pods_of_openshift() -> dict[str, str]:
    """Return the manifests and static pod resources of OpenShift's API server, controller manager and scheduler. These
    files only exist because a backup requires them, and the pods are never started.
    """
    files = {}
    for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
        revision = f"/etc/kubernetes/static-pod-resources/{name}-pod-1"
        manifest = pod(f"idle-{len(files)}", ["sleep"], {"/resources": revision})
        files |= dict.fromkeys((f"/etc/kubernetes/manifests/{name}-pod.yaml", f"{revision}/{name}-pod.yaml"), manifest)
        files[f"{revision}/secrets/token"] = "of-a-test"
    return files


def _config_file(flags: Mapping[str, str]) -> str:
    settings: dict[str, Any] = {name: yaml.safe_load(value) for name, value in flags.items()}
    for section, prefix in (("client-transport-security", ""), ("peer-transport-security", "peer-")):
        settings[section] = {name: settings.pop(prefix + name) for name in _SECURITY}
    return yaml.safe_dump(settings)


def _read_table() -> dict[str, Installer]:
    rows = tomllib.loads((_DATA / "installers.toml").read_text())
    _, *words = yaml.safe_load(_OF_KUBEADM)["spec"]["containers"][0]["command"]
    flags = " ".join(word.removeprefix("--") for word in words)
    rows["kubeadm"]["flags"] = flags.replace("10.9.0.1", "{address}").replace("cp1", "{name}")
    for name, row in rows.items():
        if model := rows.get(row.pop("like", "")):
            rows[name] = model | row | {"flags": f"{model['flags']} {row['flags']}"}
    return {name: Installer(**row) for name, row in rows.items()}


INSTALLERS = _read_table()
