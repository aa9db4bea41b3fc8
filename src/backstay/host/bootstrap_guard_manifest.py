"""Adds a bootstrap guard to a member's static pod manifest, so that etcd cannot create a new cluster on an empty disk.

    - --initial-cluster=cp1=https://10.0.0.1:2380      only the member itself
    - --initial-cluster-state=existing

etcd uses these flags only if it has no WAL. With the values that kubeadm writes after every upgrade, it would then
create a new cluster next to the old one, behind the same load balancer. With the guard, etcd refuses to start until it
rejoins the cluster. Discovery flags are removed because etcd rejects them in combination with `--initial-cluster`.

Only these lines of the manifest are edited, so comments and ordering are preserved. `recover` adds the guard, and
`doctor` may report that it is missing.
"""

import re
from collections.abc import Iterable, Mapping

from backstay.host.discovery import etcd_flags
from backstay.host.discovery.pod_manifest import read_pod

MEMBERS, STATE = "initial-cluster", "initial-cluster-state"
EXISTING = "existing"
DISCOVERY = "discovery"
"""The prefix of all etcd flags that configure a discovery service or DNS discovery."""

_ITEM = re.compile(
    r"""^(?P<head>\s*-\s+)(?P<quote>['"]?)--(?P<name>initial-cluster(?:-state)?|discovery[\w-]*)"""
    r"""=(?P<value>[^'"\s]*)(?P=quote)\s*$"""
)


def guarded_manifest(manifest: str, name: str, peer_urls: Iterable[str]) -> str:
    """Return `manifest` with the flags that stop etcd from bootstrapping a new cluster. Raises `ValueError` if they
    cannot be edited line by line.
    """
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
    """Return etcd's `settings` with the `wanted` values applied and the discovery settings removed."""
    return {name: value for name, value in settings.items() if not name.startswith(DISCOVERY)} | dict(wanted)


def is_guarded(settings: Mapping[str, str]) -> bool:
    """Check whether these settings prevent etcd from creating a new cluster on an empty disk."""
    return settings.get(STATE) == EXISTING


def _with_more(lines: list[str], missing: Mapping[str, str]) -> list[str]:
    """Return `lines` with the `missing` flags inserted after the first flag, using the same indentation."""
    for number, line in enumerate(lines):
        found = re.match(r"^(\s*-\s+)--[a-z-]+=", line)
        if found is not None:
            more = [f"{found[1]}--{name}={value}" for name, value in missing.items()]
            return [*lines[: number + 1], *more, *lines[number + 1 :]]
    return lines


def _flags_of(manifest: str) -> dict[str, str]:
    return etcd_flags.of_words(read_pod(manifest).container_of("etcd").arguments_of("etcd") or ())
