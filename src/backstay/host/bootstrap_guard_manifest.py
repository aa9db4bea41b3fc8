"""Guards a member's manifest, so that etcd never creates an empty cluster on an empty disk.

    - --initial-cluster=cp1=https://10.0.0.1:2380      only the member itself
    - --initial-cluster-state=existing

A member with a log ignores both flags. A member without a log obeys them, and with the flags that kubeadm writes after every
upgrade, it creates a new cluster beside the old cluster, behind the same load balancer. With a guarded manifest, etcd refuses to
start until it joins the cluster. Flags for a discovery service are removed, because etcd refuses them with --initial-cluster.

This module changes only these lines of the manifest's text, so comments and order stay. recover uses it; doctor reports
manifests that are not guarded.
"""

import re
from collections.abc import Iterable, Mapping

from backstay.host.discovery import etcd_flags
from backstay.host.discovery.pod_manifest import read_pod

MEMBERS, STATE = "initial-cluster", "initial-cluster-state"
EXISTING = "existing"
DISCOVERY = "discovery"
"""The names of all flags for a discovery service or DNS begin with this word."""

_ITEM = re.compile(
    r"""^(?P<head>\s*-\s+)(?P<quote>['"]?)--(?P<name>initial-cluster(?:-state)?|discovery[\w-]*)"""
    r"""=(?P<value>[^'"\s]*)(?P=quote)\s*$"""
)


def guarded_manifest(manifest: str, name: str, peer_urls: Iterable[str]) -> str:
    """`manifest` with the two flags of a guarded member. Raises `ValueError` if they cannot be changed line by line."""
    wanted = {MEMBERS: ",".join(f"{name}={url}" for url in peer_urls), STATE: EXISTING}
    lines, missing = [], dict(wanted)
    for line in manifest.splitlines():
        found = _ITEM.match(line)
        if found is None:
            lines.append(line)
        elif found["name"] in missing:
            lines.append(f"{found['head']}--{found['name']}={missing.pop(found['name'])}")
    if missing:
        lines = _with_more(lines, missing)
    text = "\n".join(lines) + "\n"
    before, after = _flags_of(manifest), _flags_of(text)
    if after != guarded_settings(before, wanted):
        raise ValueError(
            f"add --{STATE}={EXISTING} to the etcd flags manually, because backstay can only edit manifests that have "
            "one flag per line"
        )
    return text


def guarded_settings(settings: Mapping[str, str], wanted: Mapping[str, str]) -> dict[str, str]:
    """etcd's `settings` with the `wanted` settings, and without the settings for discovery."""
    return {name: value for name, value in settings.items() if not name.startswith(DISCOVERY)} | dict(wanted)


def is_guarded(settings: Mapping[str, str]) -> bool:
    """Whether an etcd with these flags creates no cluster on an empty disk."""
    return settings.get(STATE) == EXISTING


def _with_more(lines: list[str], missing: Mapping[str, str]) -> list[str]:
    """`lines` with the `missing` flags added after etcd's first flag, in the same form as this flag."""
    for number, line in enumerate(lines):
        found = re.match(r"^(\s*-\s+)--[a-z-]+=", line)
        if found is not None:
            more = [f"{found[1]}--{name}={value}" for name, value in missing.items()]
            return [*lines[: number + 1], *more, *lines[number + 1 :]]
    return lines


def _flags_of(manifest: str) -> dict[str, str]:
    return etcd_flags.of_words(read_pod(manifest).container_of("etcd").arguments_of("etcd") or ())
