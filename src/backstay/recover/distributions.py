"""Recovery for distributions that reset their etcd with their own commands.

This module writes the files that those commands need, and lists the commands:

    k3s, RKE2     a file with the raised revision, and the line `server:` for hosts that join
    Talos         a file with the raised revision
    OpenShift     no file, because OpenShift restores its own backup

The commands come from the guides and the source code of the distributions. The tests check the files, but do not run the commands.
A command that is typed twice does not damage the old data that the first run has moved aside.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from urllib.parse import urlsplit

from backstay.durable import Disk, durable_file, scratch_directory, translated
from backstay.errors.suggest import OWN, READ_ONLY, ROUTINE, Command, fragment, suggest
from backstay.formats.membership import Member
from backstay.host.discovery import EtcdHost, HostFiles, InstallationKind, k3s_rke2
from backstay.host.service_commands import ServiceManager, control
from backstay.recover.bootstrap.facts import unpacking_for
from backstay.recover.bootstrap.plan import CHANGES
from backstay.recover.host.eligibility import OPENSHIFT_MANIFEST
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import Target
from backstay.telemetry import Progress

_CHUNK_BYTES = 4 << 20
_PUT_ASIDE = """sudo sed -E -i "s/^[\\"']?server[\\"']?:/# before the reset: &/" {}"""
_PUT_BACK = 'sudo sed -i "s/^# before the reset: //" {}'
"""Before a reset, `_PUT_ASIDE` turns the line `server:` into a comment. After the reset, `_PUT_BACK` restores this line."""


class Distribution(Enum):
    """A distribution that resets its etcd itself."""

    K3S = "k3s"
    RKE2 = "rke2"
    OPENSHIFT = "openshift"
    TALOS = "talos"


@dataclass(frozen=True, slots=True)
class Step:
    """A command, and the host on which to type it. `what` explains the command, or says what to wait for."""

    where: str
    command: str
    what: str


@dataclass(frozen=True, slots=True)
class DistributionProcedure:
    """The commands to type (`steps`), and the path of the file that the reset needs (`file`, empty if it needs no file)."""

    distribution: str
    file: str
    revision_before: int
    revision_after: int
    keys: int
    steps: tuple[Step, ...]


def distribution_of(found: EtcdHost) -> Distribution | None:
    """The distribution of this host; None if etcd does not belong to one of these distributions."""
    if found.server is not None and found.server.has_etcd:
        return Distribution(found.server.program)
    is_openshift = any(installation.kind is InstallationKind.OPENSHIFT for installation in found.found)
    return Distribution.OPENSHIFT if is_openshift or (found.manifests / OPENSHIFT_MANIFEST).exists() else None


def server_of(distribution: Distribution, root: Path) -> k3s_rke2.Server | None:
    """The server of k3s or RKE2 on the host below `root`, or None."""
    kinds = {Distribution.K3S: k3s_rke2.K3S, Distribution.RKE2: k3s_rke2.RKE2}
    return k3s_rke2.find_server(HostFiles(root), kinds[distribution]) if distribution in kinds else None


def node_of(server: k3s_rke2.Server | None, root: Path) -> str:
    """The node name of this server, or `NAME` if it is unknown. The etcd member has the same name, with eight more digits."""
    if server is None:
        return "NAME"
    member = ""
    with contextlib.suppress(ValueError):
        member = k3s_rke2.read_etcd(HostFiles(root), server).name  # unknown if the data was moved aside
    return server.settings.get("node-name") or member.rpartition("-")[0] or member or _host_name(root).lower() or "NAME"


def prepare(
    distribution: Distribution,
    source: Path,
    target: Path,
    *,
    writes: bool,
    skip_hash_check: bool,
    unpacking: Unpacking | None,
    disk: Disk,
    progress: Progress,
    server: k3s_rke2.Server | None = None,
    here: str = "",
    services: ServiceManager = ServiceManager.SYSTEMD,
) -> DistributionProcedure:
    """Make the file `target` from `source`, and list the commands. Without `writes`, only list the commands.

    `here` is the name of this host, which is reset first because it has the file. `server` has the settings of k3s or RKE2.
    `services` is the service manager that starts k3s or RKE2.

    Raises the errors of reading `source` and of writing `target`, such as `TARGET_EXISTS`.
    """
    adopts_log = (source / "member").is_dir()
    with snapshot_restore.open_source(
        source, skip_hash_check=skip_hash_check, unpacking=unpacking_for(unpacking, adopts_log=adopts_log)
    ) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=skip_hash_check, progress=progress)
        hosts = _hosts(facts.members, here)
        if distribution is Distribution.OPENSHIFT:
            return DistributionProcedure(
                distribution.value, "", facts.revision, facts.revision, 0, tuple(_openshift(hosts, source))
            )
        cluster = snapshot_restore.new_cluster()
        plan = snapshot_restore.make_plan(facts, CHANGES, cluster, ())
        keys = 0
        if writes:
            with scratch_directory(target.parent) as scratch:
                member_target = Target(cluster.members[0].name, scratch / "data")
                keys = snapshot_restore.restore(
                    store, plan, cluster, (member_target,), disk=disk, progress=progress
                ).live_key_count
                _with_digest(member_target.directory / "member" / "snap" / "db", target, disk)
    steps = (
        _talos(hosts, target)
        if distribution is Distribution.TALOS
        else _rancher(distribution.value, hosts, target, server, services)
    )
    return DistributionProcedure(
        distribution.value, str(target), plan.revision_before, plan.revision_after, keys, tuple(steps)
    )


def joining_steps(
    distribution: Distribution,
    url: str,
    server: k3s_rke2.Server | None,
    node: str,
    services: ServiceManager = ServiceManager.SYSTEMD,
) -> tuple[Step, ...]:
    """The commands for the server `node` of k3s or RKE2 to join the server at `url` and copy its data."""
    program, unit = distribution.value, _unit(distribution.value)
    data = Path(server.directory if server is not None else f"/var/lib/rancher/{program}/server", "db")
    return (
        Step("here", _stop(program, services), "its etcd must end first"),
        Step(
            "a server that still runs",
            suggest(ROUTINE, "kubectl delete node {}", node),
            "removes its old member; otherwise the cluster refuses this server: `duplicate node name found`",
        ),
        Step(
            "here",
            suggest(ROUTINE, "sudo mv {} {}.before-recover-$(date +%s)", data, data),
            "keeps the old data, because local snapshots are in there",
        ),
        Step("here", control(services, "start", unit), f"it copies everything from {url}"),
    )


def server_line(distribution: Distribution, url: str, settings: str, server: k3s_rke2.Server | None) -> str | None:
    """The settings file with a new line `server:`; None if it already has such a line.

    Without this line, a host with an empty disk starts a new cluster.
    """
    if server is not None and server.joins:
        return None
    port = 9345 if distribution is Distribution.RKE2 else 6443
    host = urlsplit(url).hostname or url
    begin = f"{settings.rstrip()}\n" if settings.strip() else ""
    return f"{begin}server: https://{_in_url(host)}:{port}\n"


def _in_url(host: str) -> str:
    return f"[{host}]" if ":" in host else host


def _with_digest(database: Path, target: Path, disk: Disk) -> None:
    """Write a snapshot as etcd's tools do: the database, followed by its SHA-256."""
    digest = hashlib.sha256()
    with translated(target), database.open("rb") as source, durable_file(disk, target) as file:
        while chunk := source.read(_CHUNK_BYTES):
            digest.update(chunk)
            file.write([chunk])
        file.write([digest.digest()])


def name_of_host(found: EtcdHost, root: Path) -> str:
    """The name of this host's member; if it is unknown, the name of the host; if that is unknown too, an empty string."""
    return found.chosen.name if found.chosen is not None and found.chosen.name else _host_name(root)


def _host_name(root: Path) -> str:
    try:
        return HostFiles(root).read("/etc/hostname").strip()
    except (OSError, ValueError):
        return ""


def _hosts(members: Sequence[Member], here: str) -> list[tuple[str, str]]:
    """The name and address of each member in the source, this host first; placeholders if the source lists no members."""
    found = []
    own = re.compile(rf"{re.escape(here)}(-[0-9a-f]{{8}})?")  # k3s and RKE2 append eight digits to the name of the host
    for member in sorted(members, key=lambda candidate: (own.fullmatch(candidate.name) is None, candidate.name)):
        host = next((host for url in (*member.client_urls, *member.peer_urls) if (host := urlsplit(url).hostname)), "")
        found.append((member.name or host, host))
    return found or [("the first host", "IP1"), ("each other host", "IP2")]


def _unit(program: str) -> str:
    return "rke2-server" if program == "rke2" else program


def _stop(program: str, services: ServiceManager) -> Command:
    """Stop a server and its etcd. The etcd of RKE2 runs in a container, which does not end with the service."""
    more = Command(" && sudo rke2-killall.sh" if program == "rke2" else "")
    return fragment("{}{}", control(services, "stop", _unit(program)), more)


def _rancher(
    program: str, hosts: list[tuple[str, str]], file: Path, server: k3s_rke2.Server | None, services: ServiceManager
) -> Iterator[Step]:
    (first, address), *others = hosts
    unit, settings = _unit(program), server.joined_in if server is not None else ()
    for name, _ in others:
        yield Step(
            name,
            _stop(program, services),
            "on all servers, before anything else: an old member would disturb the new cluster",
        )
    yield Step(first, control(services, "stop", unit), "the reset itself ends processes that still run")
    for path in settings:
        yield Step(first, suggest(ROUTINE, _PUT_ASIDE, path), "the reset does not start while `server:` is set")
    reset = suggest(
        ROUTINE, "sudo {} server --cluster-reset --cluster-reset-restore-path={}{}", program, file, _more_flags(server)
    )
    yield Step(first, reset, "wait until it says that it can be restarted without the flag")
    yield Step(first, control(services, "start", unit), "its API server is ready when `kubectl get nodes` answers")
    for name, _ in others:
        yield Step(
            name,
            suggest(OWN, "sudo backstay recover --join {}", f"https://{_in_url(address)}:2379"),
            "writes `server:` and shows the next commands",
        )
    for path in settings:
        why = "when the others have joined: without `server:` an empty disk founds an empty cluster"
        yield Step(first, suggest(ROUTINE, _PUT_BACK, path), why)


def _more_flags(server: k3s_rke2.Server | None) -> Command:
    """Flags for the reset, because it does not read all settings of the service."""
    if server is None:
        return Command("")
    is_usual = server.data_dir == server.distribution.usual_directory
    directory = Command("") if is_usual else fragment(" --data-dir={}", server.data_dir)
    return Command(directory + (" --etcd-s3=false" if server.settings.get("etcd-s3") == "true" else ""))


def _openshift(hosts: list[tuple[str, str]], source: Path) -> Iterator[Step]:
    (first, _), *_others = hosts
    override = '{"spec":{"unsupportedConfigOverrides":%s}}'
    patch = "oc patch etcd/cluster --type=merge -p {}"
    unsafe = override % '{"useUnsupportedUnsafeNonHANonProductionUnstableEtcd":true}'
    for name, address in hosts:
        yield Step(
            name,
            suggest(READ_ONLY, "ssh core@{}", address),
            "open a session to every control-plane host now, and keep it",
        )
    for name, _ in hosts:
        yield Step(name, "sudo -E /usr/local/bin/disable-etcd.sh", "stops etcd there")
    directory = source if source.is_dir() else source.parent
    yield Step(
        first,
        suggest(ROUTINE, "sudo -E /usr/local/bin/cluster-restore.sh {}", directory),
        "the directory has snapshot_*.db and static_kuberesources_*.tar.gz of the same z-stream; if only the quorum is lost and "
        "a host has good data, run quorum-restore.sh instead, on the host with the highest index",
    )
    yield Step(
        first,
        suggest(ROUTINE, patch, unsafe),
        "when the API answers; clusters of two nodes with fencing skip this command and the last one",
    )
    yield Step(first, "oc adm wait-for-stable-cluster", "until all members are back")
    yield Step(
        first,
        suggest(ROUTINE, patch, override % "null"),
        "removes this override; then approve pending certificates: oc get csr",
    )


def _talos(hosts: list[tuple[str, str]], file: Path) -> Iterator[Step]:
    everybody, (_, first) = ",".join(address for _, address in hosts), hosts[0]
    here = "your machine"
    yield Step(
        here,
        suggest(READ_ONLY, "talosctl -n {} service etcd", everybody),
        "make sure that the quorum is lost, and that no host is only switched off",
    )
    yield Step(
        here,
        suggest(READ_ONLY, "talosctl -n {} get machinetype", everybody),
        "none may be `init`, which cannot be recovered this way",
    )
    yield Step(
        here,
        suggest(ROUTINE, "talosctl -n {} reset --graceful=false --reboot --system-labels-to-wipe=EPHEMERAL", everybody),
        "wait until etcd says `Preparing` on all of them",
    )
    yield Step(
        here,
        suggest(ROUTINE, "talosctl -n {} bootstrap --recover-from={}", first, file),
        "on this one alone; the others join by themselves",
    )
