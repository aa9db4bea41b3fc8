"""Detects a host's Kubernetes distribution, writes the snapshot for its restore command and delegates to the
distribution's module.
"""

import contextlib
import hashlib
import re
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.durable import Disk, make_directories, scratch_directory, translated
from backstay.errors.suggest import Command
from backstay.formats.membership import Member
from backstay.formats.recovery_record import RecoveryRecord, encode_recoveries
from backstay.history.fingerprint import recoveries_of
from backstay.host.discovery import EtcdHost, HostFiles, discover
from backstay.host.discovery.default_route import own_address
from backstay.host.discovery.etcd_flags import DEFAULT_NAME
from backstay.recover.bootstrap.facts import RecoverOptions
from backstay.recover.bootstrap.old_cluster import stored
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
from backstay.recover.host.eligibility import distribution_name
from backstay.recover.sources.candidate import LocalSource, unpacking_for
from backstay.recover.sources.member import local_member
from backstay.recover.sources.rows import with_loss
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.restore import Target
from backstay.snapshot.restore.plan import bump_after
from backstay.sources.stored import StoredSource
from backstay.telemetry import Progress

_PLANS: Mapping[Distribution, Callable[[Reset], RestoreProcedure]] = {
    Distribution.K3S: rancher.plan,
    Distribution.RKE2: rancher.plan,
    Distribution.K0S: k0s.plan,
    Distribution.OPENSHIFT: openshift.plan,
    Distribution.TALOS: talos.plan,
}
_WITHOUT_BUMP = replace(CHANGES, bump=None, keep_revision=True)
"""The changes to apply when restoring for OpenShift. They omit the revision bump, because OpenShift's restore script
performs it.
"""


def distribution_of(discovery: EtcdHost) -> Distribution | None:
    """Return this host's Kubernetes distribution, or None if its etcd is not managed by a distribution with its own
    restore procedure.
    """
    name = distribution_name(discovery)
    return Distribution(name) if name else None


def stop_command(distribution: Distribution, root: Path) -> Command:  # used by: doctor
    """Return the command that stops etcd on the host whose root directory is `root`. `distribution` is the result of
    `distribution_of`.
    """
    if distribution is Distribution.OPENSHIFT:
        return openshift.STOP
    files = HostFiles(root)
    if distribution is Distribution.K0S:
        return k0s.stop_command(files)
    return rancher.stop_command(distribution, files)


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
    """Write the files that the distribution's restore requires and return the commands to run. If `disk` is None, the
    files are not written.

    The snapshot includes a record of this recovery, which the distribution's restore preserves. Every member of the new
    cluster therefore has evidence that the operator chose this data. The recovery takes effect only when the operator
    runs the commands.

    Raises `CompanionsMissing` if required control-plane files are unavailable. Read and write errors, such as
    `TargetExists`, are propagated.
    """
    files = HostFiles(root)
    discovery = discover(root)
    source, choice = options.snapshot, options.choice
    present = local_member(discovery.chosen, discovery, files)
    own = present.files
    unpacking = unpacking_for(options.unpacking, adopts_log=file_status.is_dir(source / "member"))
    with snapshot_restore.open_source(source, skip_hash_check=options.skip_hash_check, unpacking=unpacking) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=options.skip_hash_check, progress=progress)
        is_on_node = distribution_of(discovery) is distribution
        is_remote = not is_on_node and distribution in (Distribution.OPENSHIFT, Distribution.TALOS)
        nodes = _nodes(facts.members, None if is_remote else _this_node(discovery, files))
        if is_on_node and discovery.chosen is not None:
            nodes = _with_later(nodes, [member for member in present.members if member.name != discovery.chosen.name])
        # Use the original source that was selected, before any WAL entries were replayed on top of it.
        local = choice.local if choice is not None else LocalSource(source)
        reset = Reset(
            distribution=distribution,
            id=identifier,
            source=local.path,
            companions=companions,
            nodes=nodes,
            files=files,
            discovery=discovery,
            is_on_node=is_on_node,
            has_own_log=is_on_node and local.reads_log_of(own),
            has_key=lambda key: StoredSource(store).get(key) is not None,
        )
        prepared = _PLANS[distribution](reset)
        served = max(stored(own.directory).revision if own else 0, choice.highest_revision if choice else 0)
        bump = bump_after(served, facts.revision)
        record = RecoveryRecord.of(
            choice.compared if choice is not None else (),
            # Use a random ID, because the distribution derives the same member ID for every restore.
            member=secrets.token_hex(8),
            source_revision=facts.revision,
            raised_to=facts.revision + bump,
            keys=choice.lasting_keys if choice is not None else 0,
        )
        if choice is not None:
            record = replace(
                record, counted_keys=choice.counted_keys, continued=choice.continued, given_up=choice.given_up
            )
            record = with_loss(record, choice.rows[0]) if choice.why_incomplete else record
        cluster = replace(snapshot_restore.new_cluster(), recoveries=encode_recoveries([*recoveries_of(store), record]))
        changes = _WITHOUT_BUMP if distribution is Distribution.OPENSHIFT else replace(CHANGES, bump=bump)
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
    """Return the procedure for joining the host at `root` to the cluster at `url`.

    Raises `LayoutUnsupported` if joining is not supported for the distribution, and `InstallationUnclear` if the
    server's configuration file cannot be edited safely.
    """
    files = HostFiles(root)
    discovery = discover(root)
    if distribution in (Distribution.K3S, Distribution.RKE2):
        return rancher.plan_join(distribution, url, files, _this_node(discovery, files).name)
    if distribution is Distribution.K0S and discovery.k0s is not None:
        return k0s.plan_join(discovery.k0s, url, files)
    raise errors.LayoutUnsupported(
        f"--join is not supported with {distribution.title}",
        next_step="members rejoin automatically after a restore; to replace a single failed member, follow the "
        "distribution's documentation",
    )


def _append_digest(database: Path) -> Path:
    """Convert a temporary database into an etcd snapshot by appending its SHA-256, as etcd's tools do."""
    with translated(database), database.open("r+b") as file:
        file.write(hashlib.file_digest(file, "sha256").digest())
    return database


def _this_node(discovery: EtcdHost, files: HostFiles) -> Node:
    """Return this host as a `Node`, named after its etcd member or else its hostname. The name is empty if neither is known."""
    name = discovery.chosen.name if discovery.chosen is not None and discovery.chosen.name != DEFAULT_NAME else ""
    with contextlib.suppress(OSError, ValueError):
        name = name or files.read("/etc/hostname").strip()
    return Node(name, own_address(files) or "IP")


def _nodes(members: Sequence[Member], here: Node | None) -> list[Node]:
    """Return the hosts of the members in the recovery source. This host is listed first because it has the snapshot file."""
    nodes = sorted(map(_node_of, members))
    if here is None or not here.name:
        return nodes or [Node("the first host", "IP1"), Node("each other host", "IP2")]
    first = next((node for node in nodes if _is_same_host(node, here)), here)
    return [first, *(node for node in nodes if node != first)] if nodes else [here, Node("each other host", "IP2")]


def _with_later(nodes: Sequence[Node], members: Sequence[Member]) -> list[Node]:
    """Add to `nodes` the hosts of any `members` that the recovery source does not list. These hosts must also be
    stopped, or they would keep the old cluster running.
    """
    known = list(nodes)
    for node in map(_node_of, members):
        if not any(_is_same_host(node, other) for other in known):
            known.append(node)
    return known


def _node_of(member: Member) -> Node:
    # Prefer peer URLs because k0s uses a loopback address as its client URL.
    urls = (*member.peer_urls, *member.client_urls)
    address = next((host for url in urls if (host := urlsplit(url).hostname)), "")
    return Node(member.name or address, address)


def _is_same_host(one: Node, other: Node) -> bool:
    """Check whether two nodes are the same host, based on their address or name.

    k3s and RKE2 append eight hex digits to a name, so a name with such a suffix also matches the name without it. Two
    names with different suffixes do not match, because they may belong to different hosts.
    """
    short, long = sorted((one.name, other.name), key=len)
    has_same_name = re.fullmatch(rf"{re.escape(short)}(-[0-9a-f]{{8}})?", long, re.IGNORECASE) is not None
    return has_same_name or one.address == other.address != ""
