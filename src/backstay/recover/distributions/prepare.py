"""Recognises the distribution of a host, writes the snapshot for its restore, and calls the distribution's module."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.backup.companions.places import STATIC_POD_RESOURCES
from backstay.durable import Disk, make_directories, scratch_directory, translated
from backstay.errors.suggest import Command
from backstay.formats.membership import Member
from backstay.host.discovery import EtcdHost, HostFiles, InstallationKind, discover
from backstay.host.discovery.default_route import own_address
from backstay.host.discovery.etcd_flags import DEFAULT_NAME
from backstay.recover.bootstrap.facts import RecoverOptions
from backstay.recover.bootstrap.plan import CHANGES
from backstay.recover.distributions import k0s, openshift, rancher, talos
from backstay.recover.distributions.procedure import (
    Distribution,
    DistributionProcedure,
    JoinProcedure,
    Node,
    Reset,
    RestoreProcedure,
)
from backstay.recover.host.eligibility import OPENSHIFT_MANIFEST
from backstay.recover.sources.candidate import unpacking_for
from backstay.repository.points.companions import CompanionFile
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.restore import Target
from backstay.telemetry import Progress

_PLANS: Mapping[Distribution, Callable[[Reset], RestoreProcedure]] = {
    Distribution.K3S: rancher.plan,
    Distribution.RKE2: rancher.plan,
    Distribution.K0S: k0s.plan,
    Distribution.OPENSHIFT: openshift.plan,
    Distribution.TALOS: talos.plan,
}
_WITHOUT_BUMP = replace(CHANGES, bump=None, keep_revision=True)
"""OpenShift raises the revision itself."""


def distribution_of(discovery: EtcdHost) -> Distribution | None:
    """The distribution of this host; None if etcd does not belong to one of these distributions."""
    if discovery.is_standalone:
        return None
    if discovery.server is not None and discovery.server.has_etcd:
        return Distribution(discovery.server.program)
    if discovery.k0s is not None and discovery.k0s.has_etcd:
        return Distribution.K0S
    resources = (
        discovery.manifests.parent / Path(STATIC_POD_RESOURCES).name
    )  # they stay when the manifest is moved away
    is_openshift = any(installation.kind is InstallationKind.OPENSHIFT for installation in discovery.found)
    marks = (discovery.manifests / OPENSHIFT_MANIFEST, resources / "etcd-certs")
    return Distribution.OPENSHIFT if is_openshift or any(map(os.path.exists, marks)) else None


def stop_command(distribution: Distribution, root: Path) -> Command:  # used by: doctor
    """The command that stops the etcd of the host below `root`. `distribution` is the result of `distribution_of`."""
    if distribution is Distribution.OPENSHIFT:
        return openshift.STOP
    return k0s.STOP if distribution is Distribution.K0S else rancher.stop_command(distribution, HostFiles(root))


def prepare(
    distribution: Distribution,
    options: RecoverOptions,
    companions: Sequence[CompanionFile],
    root: Path,
    identifier: str,
    *,
    disk: Disk | None,
    progress: Progress,
) -> DistributionProcedure:
    """Write what the restore of `distribution` needs, and list the commands. Without a `disk`, only list the commands.

    Raises `COMPANIONS_MISSING`, and the errors of reading the source and of writing, such as `TARGET_EXISTS`.
    """
    files = HostFiles(root)
    discovery = discover(root)
    source = options.snapshot
    unpacking = unpacking_for(options.unpacking, adopts_log=(source / "member").is_dir())
    with snapshot_restore.open_source(source, skip_hash_check=options.skip_hash_check, unpacking=unpacking) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=options.skip_hash_check, progress=progress)
        is_on_node = distribution_of(discovery) is distribution
        is_remote = not is_on_node and distribution in (Distribution.OPENSHIFT, Distribution.TALOS)
        nodes = _nodes(facts.members, None if is_remote else _this_node(discovery, files))
        original = options.choice.local.path if options.choice is not None else source  # before rolling forward
        reset = Reset(
            distribution=distribution,
            id=identifier,
            source=original,
            companions=companions,
            nodes=nodes,
            files=files,
            discovery=discovery,
            is_on_node=is_on_node,
        )
        prepared = _PLANS[distribution](reset)
        cluster = snapshot_restore.new_cluster()
        changes = _WITHOUT_BUMP if distribution is Distribution.OPENSHIFT else CHANGES
        plan = snapshot_restore.make_plan(facts, changes, cluster, ())
        keys = 0
        if disk is not None:
            with translated(prepared.target):
                make_directories(disk, prepared.target.parent, 0o700)
            with scratch_directory(prepared.target.parent) as scratch:
                member = Target(cluster.members[0].name, scratch / "data")
                done = snapshot_restore.restore(store, plan, cluster, (member,), disk=disk, progress=progress)
                keys = done.live_key_count
                prepared.write(_append_digest(member.directory / "member" / "snap" / "db"), disk)
    return DistributionProcedure(
        distribution=distribution.value,
        file=str(prepared.target),
        revision_before=plan.revision_before,
        revision_after=plan.revision_after,
        keys=keys,
        steps=tuple(prepared.steps),
        notes=tuple(prepared.notes),
    )


def plan_join(distribution: Distribution, url: str, root: Path) -> JoinProcedure:
    """How the host below `root` joins the cluster at `url`. Raises `LAYOUT_UNSUPPORTED`, `INSTALLATION_UNCLEAR`."""
    files = HostFiles(root)
    discovery = discover(root)
    if distribution in (Distribution.K3S, Distribution.RKE2):
        return rancher.plan_join(distribution, url, files, _this_node(discovery, files).name)
    if distribution is Distribution.K0S and discovery.k0s is not None:
        return k0s.plan_join(discovery.k0s, url, files)
    raise errors.LAYOUT_UNSUPPORTED.error(
        f"--join does not work with {distribution.title}",
        next_step="after a restore, members join by themselves; to replace one broken member, follow the distribution's manual",
    )


def _append_digest(database: Path) -> Path:
    """Turn a temporary database into a snapshot, as etcd's tools write it: the database, followed by its SHA-256."""
    with translated(database), database.open("r+b") as file:
        file.write(hashlib.file_digest(file, "sha256").digest())
    return database


def _this_node(discovery: EtcdHost, files: HostFiles) -> Node:
    """This host, with the name of its member or else its own name. The name is empty if both are unknown."""
    name = discovery.chosen.name if discovery.chosen is not None and discovery.chosen.name != DEFAULT_NAME else ""
    with contextlib.suppress(OSError, ValueError):
        name = name or files.read("/etc/hostname").strip()
    return Node(name, own_address(files) or "IP")


def _nodes(members: Sequence[Member], here: Node | None) -> list[Node]:
    """The hosts of the members in the source, and this host first, because it has the file."""
    nodes = []
    for member in sorted(members, key=lambda member: member.name):
        urls = (*member.peer_urls, *member.client_urls)  # the client URL of k0s is a loopback address
        address = next((host for url in urls if (host := urlsplit(url).hostname)), "")
        nodes.append(Node(member.name or address, address))
    if here is None or not here.name:
        return nodes or [Node("the first host", "IP1"), Node("each other host", "IP2")]
    own = re.compile(rf"{re.escape(here.name)}(-[0-9a-f]{{8}})?", re.IGNORECASE)  # k3s and RKE2 append eight digits
    first = next((node for node in nodes if own.fullmatch(node.name) or node.address == here.address), here)
    return [first, *(node for node in nodes if node != first)] if nodes else [here, Node("each other host", "IP2")]
