"""Restores the backed-up control-plane flags into the static pod manifests of a reinstalled host.

The host's manifests keep their images, probes and resources, because only these are known to work with the installed
version. The backed-up files must already have been adapted by `relocation`. This module only reads from the host.
"""

import contextlib
import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import yaml

from backstay.backups.companions.paths import KUBECONFIG, MANIFEST, PKI
from backstay.backups.companions.places import file_flags, places_of_flags
from backstay.backups.companions.usable import is_usable
from backstay.formats.go_yaml import load_yaml
from backstay.host.control_plane import API_SERVER, ETCD
from backstay.host.discovery import HostFiles
from backstay.host.discovery.installation import CONTROL_PLANE
from backstay.host.discovery.pod_manifest import Container, Pod, read_pod, version_of
from backstay.recover.host.changed_files import ChangedFiles, Files

Flags = dict[str, list[str]]
"""A mapping from flag names to their command-line arguments. A repeated flag has several arguments."""

_HOST_FLAGS = {
    ETCD: re.compile(
        r"name|(?:data|wal)-dir|(?:initial|listen|advertise)-(?:cluster.*|.*urls)|discovery.*|force-new-cluster|.*-file"
    ),
    API_SERVER: re.compile(r"(?:advertise|bind)-address|secure-port|etcd-(?:ca|cert|key)file"),
}
"""Patterns for host-specific flags, such as the member name, directories and addresses. These flags are never restored
from the backup.
"""
_CONTROLLER_HOST_FLAGS = re.compile(r"secure-port")
_PORTABLE_FLAGS = re.compile(
    r"service-account-.*|api-audiences|encryption-provider-config.*"
    r"|service-cluster-ip-range|service-node-port-range|cluster-cidr|allocate-node-cidrs|node-cidr-mask-size.*"
)
"""The flags that the stored data depends on. Only these flags are restored if the host runs a different minor version."""
_FLAG_GROUPS = ("authorization-", "encryption-provider-")
"""Prefixes of flag groups that must be restored together or not at all. For example, an API server without any
authorization flag allows every request.
"""
_URL = re.compile(r"[a-z]+://[^,;\s]+")


class Manifest(NamedTuple):
    """The static pod manifest of a control-plane component."""

    path: str
    content: bytes
    container: Container
    flags: Flags

    def value(self, flag: str) -> str:
        """Return the last value of `flag`, or an empty string if it is not set."""
        return self.flags.get(flag, [""])[-1].partition("=")[2]

    @property
    def minor_release(self) -> str:
        """The minor version in the image tag, or an empty string if the tag does not contain a version."""
        return version_of(self.container.image).rpartition(".")[0]


class FlagChange(NamedTuple):
    """The files to write, and a message for each group of backed-up flags that is not restored."""

    files: Files
    omitted: tuple[str, ...]


def control_plane_manifests(files: Files, preferred: Collection[str] = ()) -> dict[str, Manifest]:
    """Return the control-plane manifests in `files`, keyed by component. If a component has several, a path in
    `preferred` is chosen, otherwise the shortest path.
    """
    manifests: dict[str, Manifest] = {}
    for path, pod in sorted(_pods(files), key=lambda found: (found[0] not in preferred, len(found[0]), found[0])):
        for program in pod.programs.intersection(CONTROL_PLANE):
            container = pod.container_of(program)
            flags = _parse_flags(container.arguments_of(program) or ())
            manifests.setdefault(program, Manifest(path, files[path], container, flags))
    return manifests


def manifest_directories(files: Files) -> set[str]:
    """Return the directories that contain the static pod manifests in `files`."""
    return {posixpath.dirname(path) for path, _ in _pods(files)}


def differing_portable_flags(saved: Files, present: Files) -> list[str]:
    """Return the service account, encryption and network flags whose values differ between the two sets of manifests."""
    old = control_plane_manifests(saved, present)
    new = control_plane_manifests(present, saved)
    names: set[str] = set()
    for program in old.keys() & new.keys():
        portable = filter(_PORTABLE_FLAGS.fullmatch, {**old[program].flags, **new[program].flags})
        names.update(name for name in portable if old[program].flags.get(name) != new[program].flags.get(name))
    return [f"--{name}" for name in sorted(names)]


def restore_flags(saved: Files, present: Files, host: HostFiles, etcd_urls: Collection[str]) -> FlagChange:
    """Return the file changes that restore the backed-up control-plane flags in the host's manifests and add any
    missing static pods.

    `saved` contains the backed-up files, and `present` contains the host's files. `etcd_urls` lists the client URLs of
    the recovered cluster's members.
    """
    old = control_plane_manifests(saved, present)
    new = control_plane_manifests(present, saved)
    programs = [program for program in CONTROL_PLANE if program in old and program in new]
    other_releases = {
        program: f"the backup is from {name} {old[program].minor_release}, but this host runs {new[program].minor_release}"
        for program, name in ((API_SERVER, "Kubernetes"), (ETCD, ETCD))
        if program in programs and _is_other_release(old[program], new[program])
    }
    local_urls = [
        *(_client_urls(new[ETCD]) if ETCD in new else ()),
        *(_URL.findall(new[API_SERVER].value("etcd-servers")) if API_SERVER in new else ()),
    ]
    files = _missing_static_pods(saved, present, host) if API_SERVER in new else {}
    omitted: list[str] = []
    for program in programs:
        merge = _Merge(
            program=program,
            old=old[program],
            new=new[program],
            saved=saved,
            host=host,
            other_release=other_releases.get(API_SERVER) or other_releases.get(program, ""),
            cluster_urls=(*etcd_urls, *local_urls),
            saved_local_urls=_client_urls(old[ETCD]) if ETCD in old else (),
        )
        change = merge.result()
        files |= change.files
        omitted += change.omitted
    return FlagChange(files, tuple(omitted))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Merge:
    """Merges a component's backed-up manifest (`old`) into the host's manifest (`new`)."""

    program: str
    old: Manifest
    new: Manifest
    saved: Files
    host: HostFiles
    other_release: str
    """A description of the difference in minor versions, or an empty string if they match."""
    cluster_urls: Sequence[str]
    saved_local_urls: Sequence[str]
    """The etcd client URLs of the backed-up host."""

    def result(self) -> FlagChange:
        names = [name for name in {**self.new.flags, **self.old.flags} if not self._belongs_to_host(name)]
        differing = [name for name in names if self.old.flags.get(name) != self.new.flags.get(name)]
        kept = self._kept_flags(differing)
        flags = dict(self.new.flags)
        for name in differing:
            if name not in kept:
                flags[name] = self.old.flags.get(name, [])
        restored = [word for name in names if name not in kept for word in self.old.flags.get(name, ())]
        files = self._files_of(restored)
        if self.new.container.program == self.program:
            files |= self._manifest(flags, restored, files)
        by_reason: dict[str, list[str]] = {}
        for name, reason in kept.items():
            if name in self.old.flags:
                by_reason.setdefault(reason, []).append(f"--{name}")
        omitted = (
            f"these {self.program} flags are not restored because {reason}: {', '.join(listed)}"
            for reason, listed in by_reason.items()
        )
        return FlagChange(files, tuple(omitted))

    def _belongs_to_host(self, name: str) -> bool:
        if name == "etcd-servers":
            return _addresses(_URL.findall(self.old.value(name))) <= _addresses(self.saved_local_urls)
        return _HOST_FLAGS.get(self.program, _CONTROLLER_HOST_FLAGS).fullmatch(name) is not None

    def _kept_flags(self, differing: Sequence[str]) -> dict[str, str]:
        """Return the flags that keep the host's value instead of being restored, mapped to the reason."""
        kept = {name: reason for name in differing if (reason := self._why_not_restored(name))}
        for prefix in _FLAG_GROUPS:
            group = [name for name in differing if name.startswith(prefix)]
            reasons = [kept[name] for name in group if name in kept]
            if reasons:
                kept = dict.fromkeys(group, reasons[0]) | kept
        return kept

    def _why_not_restored(self, name: str) -> str:
        if self.new.container.program != self.program:
            return "its manifest starts it through a wrapper"
        if self.other_release and not _PORTABLE_FLAGS.fullmatch(name):
            return self.other_release
        if name in ("etcd-servers", "etcd-servers-overrides"):
            for url in _URL.findall(self.old.value(name)):
                if not _addresses([url]) <= _addresses(self.cluster_urls):
                    return f"{url} is not a member of the recovered cluster"
        for _, inside in file_flags(self.old.flags.get(name, ())):
            path = self.old.container.on_host(inside) or inside
            if path not in self.saved and not self.host.is_present(path):
                return f"{path} is missing from both this host and the backup"
        return ""

    def _files_of(self, words: Sequence[str]) -> dict[str, bytes]:
        """Return the backed-up files that the given flags refer to. Certificates and kubeconfigs that already exist on
        the host are omitted, because the `pki_change` module updates them.
        """
        files = {}
        for place in places_of_flags(
            ChangedFiles(self.host, self.saved), self.program, words, self.old.container.on_host
        ):
            for path in _paths_below(place.pattern.removesuffix("/**"), self.saved):
                if place.kind not in (PKI, KUBECONFIG) or not self.host.is_present(path):
                    files[path] = self.saved[path]
        return files

    def _manifest(self, flags: Flags, restored: Sequence[str], files: Files) -> Files:
        """Return the host's manifest updated with `flags` and the volumes that they require, or an empty mapping if no
        change is needed.
        """
        pod = load_yaml(self.new.content)
        container = _container_in(pod, self.new.container.name)
        if flags != self.new.flags:
            container["command"] = [self.new.container.words[0], *(word for own in flags.values() for word in own)]
            container.pop("args", None)
        # Search the configuration files too, because they can refer to further paths, such as the socket of a KMS
        # plugin.
        text = "\n".join([*restored, *(content.decode(errors="replace") for content in files.values())])
        saved_pod = load_yaml(self.old.content)
        for mount in _container_in(saved_pod, self.old.container.name).get("volumeMounts") or ():
            inside = str(mount.get("mountPath", "")).rstrip("/")
            outside = self.old.container.on_host(inside)
            is_used = re.search(rf"(?<![\w.-]){re.escape(inside)}(?![\w.-])", text) is not None
            if is_used and outside and outside != self.new.container.on_host(inside):
                volume = next(one for one in saved_pod["spec"]["volumes"] if one["name"] == mount["name"])
                _add_volume(pod, container, mount, self._mountable(volume, files))
        if pod == load_yaml(self.new.content):
            return {}
        return {self.new.path: yaml.safe_dump(pod, sort_keys=False, width=1 << 20).encode()}

    def _mountable(self, volume: Mapping[str, Any], files: Files) -> dict[str, Any]:
        """If a volume's host path is missing, such as an audit log directory, change the volume's type so that the
        kubelet creates the path.
        """
        source = dict(volume["hostPath"])
        exists = self.host.is_present(source["path"]) or any(_paths_below(source["path"], files))
        if not exists and source.get("type") in ("Directory", "File"):
            source["type"] += "OrCreate"
        return {**volume, "hostPath": source}


def _add_volume(pod: Any, container: Any, mount: Mapping[str, Any], volume: Mapping[str, Any]) -> None:
    volumes = pod["spec"].get("volumes") or []
    name = volume["name"]
    while any(other["name"] == name for other in volumes):
        name += "-saved"
    mounts = [other for other in container.get("volumeMounts") or () if other["mountPath"] != mount["mountPath"]]
    container["volumeMounts"] = [*mounts, {**mount, "name": name}]
    pod["spec"]["volumes"] = [*volumes, {**volume, "name": name}]


def _missing_static_pods(saved: Files, present: Files, host: HostFiles) -> dict[str, bytes]:
    """Return the files needed to restore additional static pods, such as kube-vip, that are in the backup but missing
    on the host. These are the pods' manifests and any missing files that the pods mount.
    """
    running = {pod.name for _, pod in _pods(present)}
    directories = manifest_directories(present)
    paths = []
    for path, pod in _pods(saved):
        is_missing = pod.name not in running and posixpath.dirname(path) in directories
        if is_missing and pod.programs.isdisjoint(CONTROL_PLANE):
            mounted = (mount.outside for container in pod.containers for mount in container.mounts if mount.outside)
            paths += [path, *(file for outside in mounted for file in _paths_below(outside, saved))]
    return {path: saved[path] for path in paths if not host.is_present(path)}


def _pods(files: Files) -> Iterator[tuple[str, Pod]]:
    for path, content in files.items():
        if is_usable(path, MANIFEST, content):
            yield path, read_pod(content.decode())


def _container_in(pod: Any, name: str) -> Any:
    return next(container for container in pod["spec"]["containers"] if str(container.get("name", "")) == name)


def _parse_flags(words: Sequence[str]) -> Flags:
    flags: Flags = {}
    for word, following in pairwise((*words, "-")):
        if word.startswith("-"):
            name = word.partition("=")[0].lstrip("-").replace("_", "-")
            has_separate_value = "=" not in word and not following.startswith("-")
            flags.setdefault(name, []).append(f"{word}={following}" if has_separate_value else word)
    return flags


def _paths_below(top: str, files: Files) -> Iterator[str]:
    return (path for path in files if f"{path}/".startswith(f"{top.rstrip('/')}/"))


def _is_other_release(old: Manifest, new: Manifest) -> bool:
    return bool(old.minor_release and new.minor_release) and old.minor_release != new.minor_release


def _client_urls(etcd: Manifest) -> list[str]:
    return _URL.findall(f"{etcd.value('listen-client-urls')},{etcd.value('advertise-client-urls')}")


def _addresses(urls: Sequence[str]) -> set[tuple[str | None, int | None]]:
    addresses = set()
    for url in map(urlsplit, urls):
        with contextlib.suppress(ValueError):  # Skip URLs with an invalid port.
            addresses.add(("127.0.0.1" if url.hostname == "localhost" else url.hostname, url.port))
    return addresses
