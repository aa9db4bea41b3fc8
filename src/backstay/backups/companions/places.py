"""Locate the control-plane files of a distribution on a host.

Files are found through flags, mounts and settings where possible, and otherwise at the distribution's standard paths.
If a file is found in several ways, the first match determines its kind. This module reads configuration files, but not
keys or certificates.
"""

import contextlib
import os
import posixpath
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

from backstay.backups.companions.paths import (
    CONFIGURATION,
    ENCRYPTION,
    KUBECONFIG,
    KUBELET_INSTANCE,
    LAYOUTS,
    MANIFEST,
    OTHER,
    PKI,
    TOKEN,
)
from backstay.host.discovery import (
    EtcdHost,
    HostFiles,
    Installation,
    InstallationKind,
    docker,
    k0s_snap,
    k3s_rke2,
    microk8s,
    systemd_unit,
)
from backstay.host.discovery.installation import CONTROL_PLANE
from backstay.host.discovery.pod_manifest import read_pod
from backstay.runtime import file_status
from backstay.runtime.machine import SYSTEM_CONFIGURATION
lazy from backstay.formats.go_yaml import load_yaml
lazy from backstay.text.file_references import POD_SECRETS, referenced_file

STATIC_POD_RESOURCES = "/etc/kubernetes/static-pod-resources"
"""The directory in which OpenShift keeps a subdirectory for each revision of each static pod."""

_ENCRYPTION_FLAG = "encryption-provider-config"
_ENCRYPTION_SETTING = re.compile(
    r"""^[^#\n]*?encryption[-_]provider[-_]config["']?(?:=|:?\s+)["']?(/[^\s"',\]}]+)""", re.MULTILINE
)
_FILE_FLAG = re.compile(r"(?!log-|encryption-(?!provider)).*(?:file|config|-key|-certificate|-authority)")
"""Matches the flags whose value is a file to back up. The encryption key of `backstay serve` is excluded to keep it out
of backups.
"""
_PATH = re.compile(r"/|\./|(?:etc|var|opt|srv)/")
_DIRECTORY_FIELD = "staticManifestsDir"
"""The configuration field that specifies a directory of admission policies. The API server does not start if the
directory is missing.
"""
_FILE_FIELDS = frozenset((
    "path", "kubeConfigFile", "kubeconfig", "certificate-authority", "client-certificate", "client-key", "tokenFile", "caBundle",
    "clientCert", "clientKey", _DIRECTORY_FIELD,
))  # fmt: skip
"""The fields that contain file paths in a kubeconfig and in the admission, authorisation, egress and scheduler
configuration files.
"""
_PKI_ENDINGS = (".crt", ".key", ".pem", ".pub")
_ETCD_ENVIRONMENT, _ETCD_CERTIFICATES = "/etc/etcd.env", "/etc/ssl/etcd/ssl"
"""Paths that identify a kubespray installation when both exist."""
_REPEATED_FLAGS = ("service-account-key-file", "tls-sni-cert-key")
"""Flags that can be repeated to add more files. For all other flags, the last occurrence wins."""
_OF_SYSTEM = re.compile(
    r"/(?:etc|var|var/lib)?|/etc/(?:hosts|hostname|localtime|timezone|resolv\.conf|machine-id|os-release|passwd|group|ssl|pki)"
    r"|/(?:boot|dev|proc|run|sys|tmp|s?bin|lib|lib64|usr(?!/local/(?:etc|s?bin/))|var/(?:log|run|cache|tmp)"
    r"|etc/(?:ca-certificates|pki/ca-trust))(?:/.*)?|/etc/(?:ssl|pki/tls)/certs(?:/ca-(?:certificates|bundle).*)?"
    r"|.*\.(?:log|sock|lock)"
)
"""Matches mounted system paths that are specific to each machine and must not be overwritten by a recovery."""
_MOST_SETTINGS, _MOST_SETTINGS_BYTES = 200, 8 << 20
"""The file count and size limits for backing up a mounted directory automatically. A larger directory may contain
application data, so the operator must decide whether to include it.
"""


class Place(NamedTuple):
    """A file path or glob pattern, with the kind of the matching files. `DIRECTORY/**` matches recursively.

    `named_by` is set if the file is required, and identifies the setting that refers to it. A directory marked
    `is_too_large` is not backed up.
    """

    pattern: str
    kind: str
    named_by: str = ""
    is_too_large: bool = False
    is_of_add_on: bool = False
    """Whether the file is needed only by a static pod that is not part of the control plane, such as a load balancer."""


def places_of(layout: str, files: HostFiles, found: EtcdHost) -> list[Place]:
    """Return the file locations for `layout` on the host described by `found`."""
    return list(dict.fromkeys((*_FINDERS[layout](files, found), *_of_alert_references(files))))


def _of_alert_references(files: HostFiles) -> Iterator[Place]:
    """Yield the files referenced by `alert` in the host's backstay.toml. Secrets mounted into a pod are skipped because
    they are already in the etcd backup.
    """
    try:
        alert = tomllib.loads(_text(files, str(SYSTEM_CONFIGURATION))).get("alert", [])
    except ValueError, RecursionError:
        return  # An invalid backstay.toml is reported by the scheduled run.
    settings = alert if isinstance(alert, list) else [alert]
    for setting in settings:
        file = referenced_file(str(setting))
        if file is not None and file.is_absolute() and not file.is_relative_to(POD_SECRETS):
            yield Place(str(file), OTHER)


def layout_of(files: HostFiles, found: EtcdHost) -> str | None:
    """Detect this host's distribution layout. Returns None if the host neither runs nor uses etcd."""
    if found.chosen is None:
        return None
    if found.chosen.kind is InstallationKind.OPENSHIFT:
        return "openshift"
    if found.server is not None and found.chosen.found_in.is_relative_to(found.server.directory.parent):
        return found.server.program
    if found.k0s is not None:
        return "k0s"
    if found.chosen.found_in.is_relative_to(files.path(microk8s.DIRECTORY)):
        return "microk8s"
    if files.is_present(_ETCD_ENVIRONMENT) and files.is_present(_ETCD_CERTIFICATES):
        return "kubespray"
    return "kubeadm" if found.static_pods or found.chosen.kind is InstallationKind.KUBEADM_FILES else "etcd"


def needed_kinds(layout: str, files: HostFiles) -> tuple[str, ...]:
    """Return the kinds of file that are required to restore this host. A kubespray host that runs only etcd needs just
    the certificates.
    """
    has_only_etcd = layout == "kubespray" and not files.may_exist("/etc/kubernetes/ssl/apiserver.crt")
    return (PKI,) if has_only_etcd else LAYOUTS[layout].needed


def keys_of(certificate: str) -> tuple[str, ...]:
    """Return the conventional private key paths for a certificate, using the kubeadm/openssl and cfssl naming schemes."""
    stem = posixpath.splitext(certificate)[0]
    return f"{stem}.key", f"{stem}-key.pem"


def _kubeadm(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    yield from _of_control_plane(files, found)
    yield from _of_etcds(files, found)
    yield Place(f"{files.host_path(found.manifests)}/*", MANIFEST)
    yield Place("/etc/kubernetes/pki/**", PKI)
    yield Place("/etc/kubernetes/*.conf", KUBECONFIG)
    yield from _of_unit(files, "kubelet")
    # kubelet.conf refers to its certificate by path instead of embedding it.
    yield Place("/var/lib/kubelet/pki/*", KUBECONFIG)
    for path in (
        "/var/lib/kubelet/config.yaml",
        KUBELET_INSTANCE,
        "/var/lib/kubelet/kubeadm-flags.env",
        "/etc/default/kubelet",
        "/etc/sysconfig/kubelet",
        "/etc/backstay/backstay.toml",
    ):
        yield Place(path, CONFIGURATION)
    yield from _of_mounts(files, found)


def _kubespray(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    """Yield the file locations for kubespray. There, `pki` is a symbolic link to `ssl` and is stored as a link."""
    for place in _kubeadm(files, found):
        yield place._replace(pattern=place.pattern.replace("/etc/kubernetes/pki/**", "/etc/kubernetes/ssl/**"))
    yield Place("/etc/kubernetes/pki", CONFIGURATION)
    yield Place(f"{_ETCD_CERTIFICATES}/**", PKI)
    yield Place("/etc/kubernetes/tokens/*", TOKEN)
    for pattern in ("*.yaml", "*.env", "admission-controls/*"):
        yield Place(f"/etc/kubernetes/{pattern}", CONFIGURATION)
    yield Place(_ETCD_ENVIRONMENT, CONFIGURATION)


def _etcd(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    yield from _of_control_plane(files, found)
    yield from _of_etcds(files, found)


def _rancher(files: HostFiles, distribution: k3s_rke2.Distribution) -> Iterator[Place]:
    name, server = distribution.program, k3s_rke2.find_server(files, distribution)
    data_dir = server.data_dir if server is not None else distribution.usual_directory
    sources = server.sources if server is not None else ()
    yield from _encryption_in(files, sources)
    if server is not None and (token := server.settings.get("token-file")):
        yield Place(token, TOKEN, f"--token-file of {name}")
    for pattern, kind in (
        ("server/cred/encryption-config.json", ENCRYPTION),
        ("server/token", TOKEN),
        ("server/node-token", TOKEN),
        ("server/agent-token", TOKEN),
        ("server/tls/**", PKI),
        ("server/cred/*.kubeconfig", KUBECONFIG),
        ("server/cred/**", CONFIGURATION),
        ("server/manifests/**", MANIFEST),
        ("agent/pod-manifests/*", MANIFEST),
    ):
        yield Place(f"{data_dir}/{pattern}", kind)
    yield Place(f"/etc/rancher/{name}/{name}.yaml", KUBECONFIG)
    yield Place(f"/etc/rancher/{name}/**", CONFIGURATION)
    # Back up the node password, because the cluster rejects a known node that presents a new one.
    yield Place("/etc/rancher/node/password", CONFIGURATION)
    yield Place(f"/etc/systemd/system/{name}*.service*", CONFIGURATION)
    yield from (Place(path, CONFIGURATION) for path in sources)


def _k0s(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    """Yield the file locations that `k0s backup` covers, except for the image bundles, which are too large."""
    controller = found.k0s or k0s_snap.USUAL_CONTROLLER
    yield from _encryption_in(files, [controller.configuration])
    yield Place(f"{controller.data_dir}/pki/**", PKI)
    yield Place(f"{controller.data_dir}/manifests/**", MANIFEST)
    yield Place(f"{controller.data_dir}/helmhome/repositories.yaml", CONFIGURATION)
    yield from (Place(path, CONFIGURATION) for path in (controller.configuration, *controller.sources))


def _openshift(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    """Yield the file locations that OpenShift's `cluster-backup.sh` archives: the resources of each static pod's
    current revision.
    """
    for program in CONTROL_PLANE:
        manifest = f"{files.host_path(found.manifests)}/{program}-pod.yaml"
        yield Place(manifest, MANIFEST, "the OpenShift restore procedure")
        revision = re.search(rf"{STATIC_POD_RESOURCES}/{program}-pod-\d+", _text(files, manifest))
        if revision is not None:
            yield Place(f"{revision[0]}/{program}-pod.yaml", MANIFEST, manifest)
            yield Place(f"{revision[0]}/secrets/encryption-config/*", ENCRYPTION)
            yield Place(f"{revision[0]}/secrets/**", PKI)
            yield Place(f"{revision[0]}/**", CONFIGURATION)


def _microk8s(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    yield from _encryption_in(files, [microk8s.API_SERVER_FLAGS])
    for directory, kind in (("certs", PKI), ("credentials", KUBECONFIG), ("args", CONFIGURATION)):
        yield Place(f"{microk8s.DIRECTORY}/{directory}/**", kind)


_FINDERS: Mapping[str, Callable[[HostFiles, EtcdHost], Iterator[Place]]] = {
    "kubeadm": _kubeadm,
    "k3s": lambda files, found: _rancher(files, k3s_rke2.K3S),
    "rke2": lambda files, found: _rancher(files, k3s_rke2.RKE2),
    "k0s": _k0s,
    "kubespray": _kubespray,
    "openshift": _openshift,
    "microk8s": _microk8s,
    "etcd": _etcd,
}


def _of_control_plane(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    """Yield the files referenced by the flags of static pods and of the control plane's systemd units and containers."""
    for manifest in files.names(files.host_path(found.manifests), "[!.]*"):
        try:
            for container in read_pod(files.read_bytes(manifest)).containers:
                program = next((name for name in CONTROL_PLANE if container.arguments_of(name) is not None), "")
                words = container.arguments_of(program) if program else container.words
                yield from places_of_flags(files, program, words or (), container.on_host)
        except OSError, ValueError:
            # The manifest is invalid, which host discovery reports separately. Search it for the
            # EncryptionConfiguration anyway, because the backed-up Secrets cannot be decrypted without that file.
            yield from _encryption_in(files, [manifest])
    for program in CONTROL_PLANE:
        if program != "etcd":
            yield from _of_unit(files, program)
            if found_in := docker.find_program(files, program):
                yield from places_of_flags(files, program, found_in.arguments, found_in.container.on_host)


def _of_mounts(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    """Yield the files that static pods mount, such as a load balancer's configuration.

    Directories mounted by control-plane pods are skipped because their flags identify the relevant files. etcd and
    backstay pods are skipped because their mounts contain the database and possibly its encryption key.
    """
    for manifest in files.names(files.host_path(found.manifests), "[!.]*"):
        with contextlib.suppress(OSError, ValueError):  # Host discovery reports invalid manifests.
            for container in read_pod(files.read_bytes(manifest)).containers:
                programs = [name for name in (*CONTROL_PLANE, "backstay") if container.arguments_of(name) is not None]
                if "etcd" in programs or "backstay" in programs:
                    continue
                for path in (posixpath.normpath(mount.outside) for mount in container.mounts if mount.outside):
                    if _OF_SYSTEM.fullmatch(path):
                        continue
                    named = Place(path, CONFIGURATION, f"the static pod {container.name}", is_of_add_on=not programs)
                    if files.is_file(path) or not (programs or os.path.exists(files.path(path))):
                        yield named
                    elif not programs:
                        is_small = _has_only_settings(files, path)
                        yield Place(f"{path}/**", CONFIGURATION) if is_small else named._replace(is_too_large=True)


def _has_only_settings(files: HostFiles, directory: str) -> bool:
    sizes = [
        path.lstat().st_size for path in islice(file_status.glob(files.path(directory), "**/*"), _MOST_SETTINGS + 1)
    ]
    return len(sizes) <= _MOST_SETTINGS and sum(sizes) <= _MOST_SETTINGS_BYTES


def file_flags(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield (flag, path) for the recognised file flags. As in Kubernetes components, `_` is treated as `-`, and
    relative paths are resolved from the root directory.
    """
    values: dict[str, list[str]] = {}
    for word, following in pairwise((*words, "")):
        name, equals, value = word.partition("=")
        flag = name.lstrip("-").replace("_", "-")
        if word.startswith("-") and _FILE_FLAG.fullmatch(flag):
            earlier = values.get(flag, []) if flag in _REPEATED_FLAGS else []
            values[flag] = [*earlier, value if equals else following]
    for flag, own in values.items():
        if flag == "tls-sni-cert-key":  # The value has the form CERTIFICATE,KEY:DOMAINS.
            own = [path.strip() for pair in own for path in pair.partition(":")[0].split(",")]
        yield from ((flag, posixpath.normpath(posixpath.join("/", path))) for path in own if _PATH.match(path))


def _of_unit(files: HostFiles, program: str) -> Iterator[Place]:
    """Yield the files referenced by the flags in a component's systemd unit, and the unit's own files under /etc."""
    unit = systemd_unit.find_unit(files, f"{program}.service")
    if unit is not None:
        with contextlib.suppress(OSError, ValueError):
            service = systemd_unit.read_service(files, unit)
            yield from places_of_flags(files, program, service.arguments_of(program) or ())
            yield from (Place(path, CONFIGURATION) for path in service.files if path.startswith("/etc/"))


def places_of_flags(
    files: HostFiles, program: str, words: Sequence[str], on_host: Callable[[str], str | None] = lambda path: path
) -> Iterator[Place]:
    """Yield the files referenced by a component's flags. For the API server, every file that a flag specifies directly
    is marked as required. For the other control-plane components, only keys and certificates are.
    """
    for flag, value in file_flags(words):
        if flag == _ENCRYPTION_FLAG:
            kind = ENCRYPTION
        elif value.endswith(_PKI_ENDINGS):
            kind = PKI
        else:
            kind = KUBECONFIG if flag.endswith("kubeconfig") else CONFIGURATION
        is_needed = program == "kube-apiserver" or (program in CONTROL_PLANE and kind in (ENCRYPTION, PKI))
        if program == "kube-apiserver" and flag.endswith("ca-file"):
            yield from (Place(key, PKI) for key in keys_of(on_host(value) or value))
        yield Place(on_host(value) or value, kind, f"--{flag} of {program}" if is_needed else "")
        if program in CONTROL_PLANE and flag.endswith(("config", "config-file")) and kind != ENCRYPTION:
            yield from _of_configuration(files, value, on_host)


def _of_configuration(files: HostFiles, first: str, on_host: Callable[[str], str | None]) -> Iterator[Place]:
    """Yield the files that a configuration file refers to, recursively. Relative paths are resolved against the
    directory of the referring file.
    """
    paths = [first]
    for path in paths:  # The loop appends newly discovered files to the list.
        try:
            fields = list(_file_fields(load_yaml(_text(files, on_host(path) or path))))
        except ValueError:
            continue  # Skip invalid YAML, with which the component could not start either.
        for field, value in fields:
            named = posixpath.normpath(posixpath.join(posixpath.dirname(path), value))
            if field == _DIRECTORY_FIELD:
                yield Place(f"{on_host(named) or named}/**", CONFIGURATION)
                continue
            if field == "tokenFile":
                kind = TOKEN
            elif field in ("path", "kubeConfigFile", "kubeconfig"):
                kind = CONFIGURATION if field == "path" else KUBECONFIG
                paths += [] if named in paths else [named]
            else:
                kind = PKI
            yield Place(on_host(named) or named, kind)


def _file_fields(node: object) -> Iterator[tuple[str, str]]:
    if isinstance(node, list):
        for item in node:
            yield from _file_fields(item)
    elif isinstance(node, dict):
        for field, value in node.items():
            if field in _FILE_FIELDS and isinstance(value, str) and value:
                yield field, value
            else:
                yield from _file_fields(value)


def _of_etcds(files: HostFiles, found: EtcdHost) -> Iterator[Place]:
    for etcd in found.found:
        if etcd.kind is not InstallationKind.EXTERNAL:
            yield from _of_etcd(files, etcd)


def _of_etcd(files: HostFiles, etcd: Installation) -> Iterator[Place]:
    """Yield the locations of an etcd installation's configuration, certificates and keys, including the CA key and the
    admin client certificate.
    """
    for flag, path in etcd.paths.items():
        if flag.endswith("-file") and flag != "config-file" and flag not in etcd.unmounted:
            named = files.host_path(path)
            yield Place(named, PKI, f"the etcd flag --{flag}")
            if flag.endswith("trusted-ca-file"):
                yield from (Place(key, PKI) for key in keys_of(named))
            # Do not include the contents of shared directories such as /etc/ssl/certs.
            if "etcd" in (directory := posixpath.dirname(named)):
                for certificate in (*files.names(directory, "*.crt"), *files.names(directory, "*.pem")):
                    yield from (Place(own, PKI) for own in (certificate, *keys_of(certificate)))
    for client in filter(None, (etcd.credentials.cert, etcd.credentials.key)):
        yield Place(files.host_path(Path(client)), PKI)
    for source in etcd.sources:
        yield Place(files.host_path(source), MANIFEST if source == etcd.manifest else CONFIGURATION)


def _encryption_in(files: HostFiles, settings: Iterable[str]) -> Iterator[Place]:
    """Yield the EncryptionConfiguration that a distribution passes to its API server, recognising the different
    spellings of the setting.
    """
    for path in settings:
        text = _text(files, path).replace("${SNAP_DATA}", microk8s.DIRECTORY)
        for named in _ENCRYPTION_SETTING.findall(text):
            yield Place(named, ENCRYPTION, f"--{_ENCRYPTION_FLAG} in {path}")


def _text(files: HostFiles, path: str) -> str:
    try:
        return files.read(path)
    except OSError, ValueError:
        return ""
