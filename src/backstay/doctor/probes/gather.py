"""Runs all probes for a host, a data directory or a snapshot, and assembles the facts."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from backstay.doctor.facts import Facts, LiveFacts, StoredFacts
from backstay.doctor.probes import backups, disks, log_files, machine, members, store
from backstay.doctor.probes.deadline import Probes
from backstay.doctor.unknown import Unknown, known
from backstay.errors.suggest import OWN, READ_ONLY, suggest
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import Host, silent_mounts
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import EtcdHost
from backstay.host.images import check_images
from backstay.recover.bootstrap import survivors
from backstay.recover.bootstrap.survivors import Survivor
from backstay.restore import backup_files
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.telemetry import Progress

if TYPE_CHECKING:
    from backstay.repository.points.writer_state import RememberedPoint


@dataclass(frozen=True, slots=True)
class Search:
    """What to examine. If `data_dir` or `snapshot` is set, only these files are examined, and not this host's etcd.

    `options` connect to the members. `backup_directories` and `repositories` come from backstay.toml, `named_backups` from
    --backups. `remembered` is the backup with the highest revision that this host has made. `probe` allows writing a small file.
    """

    discovery: EtcdHost | None = None
    options: ConnectionOptions | None = None
    looked_at: tuple[str, ...] = ()
    data_dir: Path | None = None
    snapshot: Path | None = None
    unpacking: Unpacking | None = None
    backup_directories: tuple[Path, ...] = ()
    named_backups: tuple[Path, ...] = ()
    repositories: tuple[str, ...] = ()
    remembered: RememberedPoint | None = None
    probe: bool = False
    upgrade_to: str = ""
    seen: tuple[Survivor, ...] = ()


def gather(find: Callable[[], Search], host: Host, clock: Clock, progress: Progress) -> Facts:
    """The facts for the search that `find` returns. It is a function, because it reads the host too, and may hang."""
    probes = Probes()
    facts = Facts(clock.now(), host.root, silent_mounts=silent_mounts.find(host.path("/proc/mounts")))
    search = probes.start("etcd's settings", find).result_or_error()
    if isinstance(search, Unknown):
        return replace(facts, blocked=search)
    asked = replace(
        facts,
        looked_at=search.looked_at,
        options=search.options,
        upgrade_to=search.upgrade_to,
        named_backups=search.named_backups,
        repositories=search.repositories,
    )
    if search.discovery is None:
        patient = probes if facts.silent_mounts else Probes(math.inf)
        found = patient.start("the data", lambda: _of_files(asked, search, host, progress)).result_or_error()
    else:
        found = _of_host(asked, search, probes, host, clock, progress)
    return replace(facts, blocked=found) if isinstance(found, Unknown) else found


def _of_files(facts: Facts, search: Search, host: Host, progress: Progress) -> Facts:
    progress.begin("reading the database", None)
    if search.data_dir is None:
        assert search.snapshot is not None
        stored = store.of_snapshot(search.snapshot, search.unpacking)
        return replace(facts, stored=stored, large_keys=backups.large_keys(stored, ()))
    log_dir = search.unpacking.log_of(search.data_dir) if search.unpacking is not None else None
    stored = store.of_member(search.data_dir, log_dir, progress)
    return replace(
        facts,
        data_dir=search.data_dir,
        data_disk=host.disk(search.data_dir),
        private_paths=tuple(disks.private_paths(None, search.data_dir)),
        stored=stored,
        large_keys=backups.large_keys(stored, ()),
        sync_seconds=disks.sync_seconds(search.data_dir) if search.probe else (),
    )


def _of_host(
    asked: Facts, search: Search, probes: Probes, host: Host, clock: Clock, progress: Progress
) -> Facts | Unknown:
    progress.begin("asking the members", None)
    installed = probes.start(
        "the processes",
        lambda: machine.with_installation(asked, search.discovery, host, clock, stands_by=bool(search.seen)),
    ).result_or_error()
    if isinstance(installed, Unknown):
        return installed
    directories = (*search.named_backups, *search.backup_directories)
    data_dir, silent = installed.data_dir, installed.silent_mounts
    peers = Probes(math.inf).start("the other members", lambda: members.ask_peers(installed, probes, host, clock))
    saved = probes.start("the backups", lambda: backup_files.look(host, directories, data_dir, silent))
    others = probes.start("other data directories", lambda: store.other_stores(installed, host))
    facts = replace(installed, live=_live(installed, probes, clock))

    progress.begin("looking at the host and the data", None)
    hashes = probes.start("the members' hashes", lambda: members.hashes(facts, clock), _HASHES)
    files = probes.start("etcd's files", lambda: disks.with_disks(machine.with_files(facts, host, clock), host))
    completed = _start_local_probes(facts, search, probes, host, progress)
    with_files = files.result_or_error()
    if isinstance(with_files, Unknown):
        return with_files
    whole = completed(replace(with_files, backups=saved.result(), other_stores=others.result()))
    stored = whole.stored if isinstance(whole.stored, StoredFacts) else None
    large_keys = probes.start("the largest keys", lambda: backups.large_keys(stored, known(whole.backups)))
    earlier = probes.start("the origin of the backups", lambda: backups.earlier_history(whole, search.remembered))
    whole = replace(
        whole,
        peers=known(peers.result_or_error()),
        hashes=hashes.result(),
        large_keys=large_keys.result(),
        earlier=earlier.result(),
    )
    # Read the processes again at the end: an etcd that starts and fails in a loop has changed them in the meantime.
    return probes.start("the processes", lambda: machine.with_processes(whole, host)).result_or_error()


_HASHES = suggest(OWN, "sudo backstay ctl endpoint hashkv --cluster")


def _live(facts: Facts, probes: Probes, clock: Clock) -> LiveFacts | None:
    options = facts.options
    if options is None or machine.stranger_answers(facts, options):
        return None
    live = probes.start("the members", lambda: members.ask(options, clock)).result()
    return members.without_answer(options, live.why) if isinstance(live, Unknown) else live


def _start_local_probes(
    facts: Facts, search: Search, probes: Probes, host: Host, progress: Progress
) -> Callable[[Facts], Facts]:
    """Start the probes of this host's own etcd. Returns a function that waits for them, and adds their results."""
    etcd, data_dir, server = facts.installation, facts.data_dir, facts.server
    is_down = not facts.serves
    units = server_log = images = stored = history = log = kubelet_log = syncs = seen = None
    if is_down:
        failed = suggest(READ_ONLY, "systemctl list-units --failed")
        units = probes.start("the state of the units", lambda: machine.units(facts, host), failed, calls_program=True)
    if is_down and server is not None:
        server_log = log_files.journal(server.unit, facts, probes, host)
    if facts.is_pod and facts.discovery is not None:
        manifests = [pod.path for pod in facts.discovery.static_pods if pod.programs & machine.CONTROL_PLANE]
        images = probes.start("the images", lambda: check_images(host, manifests))
    if etcd is not None and etcd.data_dir is not None and data_dir is not None and not facts.unreadable:
        alone = suggest(OWN, "sudo backstay doctor --data-dir {}", data_dir)
        is_whole = is_down or bool(facts.upgrade_to)
        history = probes.start(
            "the versions in the data", lambda: store.history(data_dir, etcd.wal_dir, whole=is_whole)
        )
        if is_down:
            stored = probes.start(
                "the state of the data", lambda: store.of_member(data_dir, etcd.wal_dir, progress), alone
            )
        if is_down or facts.has_other_cgroup_driver or (facts.live is not None and facts.live.cut_off):
            log = probes.start("etcd's log", lambda: log_files.of_etcd(host, etcd), calls_program=True)
        if is_down and etcd.manifest is not None:
            kubelet_log = log_files.journal(KUBELET, facts, probes, host)
        if search.probe:
            syncs = probes.start("the time of a sync", lambda: disks.sync_seconds(data_dir))
        if search.seen:
            member = _Member(etcd.name, data_dir, etcd.wal_dir)
            seen = Probes(math.inf).start(
                "this member", lambda: survivors.look(member, stands_by=False, progress=progress)
            )

    def completed(found: Facts) -> Facts:
        own = seen.result_or_error() if seen is not None else None
        rest = (line for line in search.seen if isinstance(own, Survivor) and line.name != own.name)
        return replace(
            found,
            units=units.result() if units is not None else {},
            images=images.result() if images is not None else None,
            stored=stored.result() if stored is not None else None,
            history=history.result() if history is not None else found.history,
            log=log.result() if log is not None else None,
            kubelet_log=kubelet_log.result() if kubelet_log is not None else None,
            server_log=server_log.result() if server_log is not None else None,
            sync_seconds=syncs.result() if syncs is not None else (),
            survivors=(own, *rest) if isinstance(own, Survivor) else (),
        )

    return completed


class _Member(NamedTuple):
    cluster_name: str
    data_directory: Path
    log_directory: Path | None
