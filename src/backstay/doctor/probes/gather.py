"""Run all probes for a host, data directory or snapshot, and assemble the facts."""

import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from backstay.backups.assessment.last_report import AssessmentReport
from backstay.backups.restore import backup_files
from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import Facts, History, Refusal, StoredFacts
from backstay.doctor.live_facts import LiveFacts
from backstay.doctor.probes import (
    api_server,
    backups,
    disks,
    encryption,
    log_files,
    machine,
    members,
    peer_ports,
    preflight,
    saved_files,
    store,
    vitals,
)
from backstay.doctor.probes.deadline import Probes
from backstay.doctor.saved_backup import ReadBackups, no_backups
from backstay.doctor.vitals.history import Sample
from backstay.errors.findings import Finding
from backstay.errors.suggest import NO_COMMAND, OWN, READ_ONLY, Command, suggest
from backstay.errors.unknown import Unknown, known
from backstay.etcd.connection_options import ConnectionOptions
from backstay.formats.membership import Member
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup
from backstay.host import Host
from backstay.host.api_server_readiness import ANSWER_SECONDS, BUSY_SECONDS
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import EtcdHost
from backstay.host.images import check_images
from backstay.host.member.find import read_log
from backstay.host.probe import PROGRAM_SECONDS, Probe
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.bootstrap import survivors
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.journal import STANDING_BY
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.telemetry import Progress
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Healthy

_HASHES = suggest(OWN, "sudo backstay ctl endpoint hashkv --cluster")
_STATUS = suggest(OWN, "sudo backstay status")
_FAILED_UNITS = suggest(READ_ONLY, "systemctl list-units --failed")
_FIREWALL_SECONDS = 3.0
_ENCRYPTION_SECONDS = 60.0
"""The timeout for the encryption probe. Reading every Secret in a large cluster takes longer than the other probes, but
is done only if a key may be missing.
"""
_WAITING_TYPES = ("notify", "notify-reload", "forking", "oneshot", "dbus")
"""The values of `Type=` for which systemd waits for the service before it considers the unit started."""

type _Running = dict[str, Probe[Any]]
"""Running probes, keyed by the name of the fact that each one determines."""


@dataclass(frozen=True, slots=True)
class Search:
    """What `doctor` examines, and the settings that it uses. If `data_dir` or `snapshot` is set, only those files are
    examined instead of this host's etcd.

    * `options`: the settings for connecting to the members.
    * `backup_directories`, `repositories`: the backup locations from backstay.toml.
    * `named_backups`: the locations given with `--backups`.
    * `read_breaks`, `read_problems`: functions that query the repositories for detected data losses and other problems.
    * `probe`: whether a small test file may be written.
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
    last_backups: tuple[LastBackup, ...] = ()
    remembered_members: tuple[Member, ...] = ()
    former_members: frozenset[str] = frozenset()
    max_key_loss: float = MAX_KEY_LOSS
    read_breaks: Callable[[], tuple[Finding, ...]] = tuple
    read_released: Callable[[], tuple[str, ...]] = tuple
    counts_since: Callable[[datetime], Iterable[KeyCount]] = lambda _: ()
    read_problems: Callable[[], tuple[Finding, ...]] = tuple
    last_report: AssessmentReport | None = None
    """This host's report on the control-plane files in its last backup."""
    read_backups: ReadBackups = no_backups
    given_up: tuple[str, ...] = ()
    probe: bool = False
    upgrade_to: str = ""
    seen: tuple[Survivor, ...] = ()
    takes_vitals: bool = False
    backup_times: tuple[float, ...] | None = None
    """The start times of recent backups, or None if no change archive is known."""
    samples: tuple[Sample, ...] = ()
    accepted_codes: tuple[str, ...] = ()


def gather(find: Callable[[], Search], host: Host, clock: Clock, progress: Progress) -> Facts:
    """Collect the facts that `doctor` needs for a diagnosis.

    `find` determines what to examine. It also reads from the host and may hang, so it is passed as a callback and run
    under the same timeout as a probe.
    """
    probes = Probes()
    facts = Facts(clock.now(), host.root, silent_mounts=host.silent_mounts())
    search = probes.start("the etcd configuration", find).result_or_error()
    if isinstance(search, Unknown):
        return replace(facts, blocked=search)
    asked = replace(
        facts,
        looked_at=search.looked_at,
        options=search.options,
        upgrade_to=search.upgrade_to,
        named_backups=search.named_backups,
        repositories=search.repositories,
        last_backups=search.last_backups,
        remembered_members=search.remembered_members,
        former_members=search.former_members,
        samples=search.samples,
        backup_times=search.backup_times,
        accepted_codes=search.accepted_codes,
    )
    if search.discovery is None:
        unlimited = probes if facts.silent_mounts else Probes(math.inf)
        found = unlimited.start("the data", lambda: _of_files(asked, search, host, progress)).result_or_error()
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
    stored = store.of_member(search.data_dir, log_dir, progress, facts.silent_mounts)
    return replace(
        facts,
        data_dir=search.data_dir,
        data_disk=host.disk(search.data_dir),
        private_paths=tuple(disks.private_paths(None, search.data_dir, search.data_dir.parent)),
        stored=stored,
        large_keys=backups.large_keys(stored, ()),
        history=store.history(search.data_dir, log_dir, whole=True) if search.upgrade_to else History(),
        sync_seconds=disks.sync_seconds(search.data_dir) if search.probe else (),
    )


def _of_host(
    asked: Facts, search: Search, probes: Probes, host: Host, clock: Clock, progress: Progress
) -> Facts | Unknown:
    """Collect the facts about a host in three phases, each of which depends on earlier results: query the members,
    inspect the host, and read the backups.
    """
    progress.begin("querying the members", None)
    installed = probes.start("the processes", partial(_with_installation, asked, search, host, clock)).result_or_error()
    if isinstance(installed, Unknown):
        return installed
    directories, silent = (*search.named_backups, *search.backup_directories), installed.silent_mounts
    peers = Probes(math.inf).start("the other members", lambda: members.ask_peers(installed, probes, host, clock))
    quick_answer = probes.start("the API server", lambda: api_server.ask(installed, clock, ANSWER_SECONDS))
    late_answer = probes.start("the API server", lambda: api_server.ask(installed, clock, BUSY_SECONDS))
    other_etcds = probes.start(
        "the other etcd instances on this host", lambda: members.decide_on_other_etcds(installed, clock)
    )
    running: _Running = {
        "backups": probes.start(
            "the backups", lambda: backup_files.find_backup_files(host, directories, installed.data_dir, silent)
        ),
        "named_files": probes.start(
            "the files in --backups",
            lambda: backups.verify_named(installed, search.unpacking),
            _verify_command(search.named_backups),
        ),
        "breaks": probes.start("the holds in the repositories", search.read_breaks, _STATUS, calls_program=True),
        "backup_problems": probes.start("the backup status", search.read_problems, _STATUS, calls_program=True),
        "other_stores": probes.start("other data directories", lambda: store.other_stores(installed, host)),
        "backup_with_files": probes.start(
            "which backup contains the missing files",
            lambda: saved_files.backup_with(installed.missing_files, search.read_backups),
            _STATUS,
        ),
    }
    facts = replace(installed, live=_live(installed, probes, clock))
    # Use the short timeout if etcd is down, because the API server may then hang and must not delay the diagnosis.
    ready = late_answer if facts.serves else quick_answer
    server = Probes(math.inf).start(
        "the API server", lambda: api_server.with_answers(facts, ready, probes, host, clock)
    )
    signs = Probes(math.inf).start(  # This probe enforces its own deadlines.
        "the etcd health metrics", lambda: vitals.take_vitals(facts, host, clock) if search.takes_vitals else ()
    )

    progress.begin("checking the host and its data", None)
    running["hashes"] = probes.start("the members' hashes", lambda: members.hashes(facts, clock), _HASHES)
    handshakes = probes.start("the other members' certificates", lambda: peer_ports.wrong_certificates(facts))
    firewall = Probes(_FIREWALL_SECONDS).start("the firewall", lambda: peer_ports.dropping_rule(facts, host))
    files = probes.start("the etcd files", lambda: disks.with_disks(machine.with_files(facts, host, clock), host))
    running |= _of_services(facts, probes, host) | _of_own_member(facts, search, probes, host, progress)
    if isinstance(with_files := files.result_or_error(), Unknown):
        return with_files
    whole = replace(_completed(with_files, running), survivors=_survivors(with_files, search.seen, progress))

    stored = whole.stored if isinstance(whole.stored, StoredFacts) else None
    running = {
        "large_keys": probes.start("the largest keys", lambda: backups.large_keys(stored, known(whole.backups))),
        "earlier": probes.start(
            "the origin of the backups",
            lambda: backups.earlier_history(whole, search.max_key_loss, search.read_released, search.counts_since),
        ),
    }
    if whole.is_start_pending and (etcd := whole.installation) is not None:
        running["log"] = probes.start("the etcd log", lambda: read_log(host, etcd), calls_program=True)
    if whole.is_data_unmounted:
        running["is_empty"] = probes.start("the keys in etcd", lambda: backups.is_etcd_empty(whole))
    last = replace(_completed(whole, running), peers=known(peers.result_or_error()))
    last = replace(last, certificates=machine.needed_names(last), wrong_certificates=tuple(known(handshakes.result())))
    running = {"compared": probes.start("the members' data", lambda: members.compare_data(last, clock))}
    running["saved"] = probes.start("the data in the latest backup", lambda: members.own_sources(last))
    refusal = Probes(PROGRAM_SECONDS).start("the recovery preflight checks", partial(_refusal, last, host, clock))
    last = _completed(last, running | {"other_etcds": other_etcds})
    answers = server.result_or_error()
    last = last if isinstance(answers, Unknown) else replace(last, api_server=answers)
    keys = Probes(_ENCRYPTION_SECONDS).start(
        "whether the API server can decrypt the values in etcd",
        partial(encryption.lost_keys, last, search.last_report, search.given_up, search.read_backups),
    )
    last = replace(last, vitals=known(signs.result_or_error()), lost_keys=keys.result())
    losses = Probes(PROGRAM_SECONDS).start("the links to the other members", partial(peer_ports.losses, last))
    last = replace(log_files.with_last_end(last, host), lost_connections=losses.result())
    if isinstance(rule := firewall.result(), str):
        last = replace(last, dropping_rule=rule)
    if isinstance(refused := refusal.result(), Refusal):
        last = replace(last, refusal=refused)
    # Read the processes again at the end, because they will have changed if etcd is in a crash loop.
    return Probes(PROGRAM_SECONDS).start("the processes", lambda: machine.with_processes(last, host)).result_or_error()


def _with_installation(facts: Facts, search: Search, host: Host, clock: Clock) -> Facts:
    facts = machine.with_installation(facts, search.discovery, host, clock, stands_by=bool(search.seen))
    if search.last_report is None:
        return facts
    return replace(facts, missing_files=saved_files.missing_files(facts, search.last_report.expected))


def _refusal(facts: Facts, host: Host, clock: Clock) -> Refusal | None:
    """Return the reason why `recover` would refuse to run. The check is skipped for a healthy cluster, for which
    recovery is never advised.
    """
    is_healthy = facts.serves and isinstance(decide(state_of(facts)), Healthy)
    return None if is_healthy else preflight.refusal_of_recover(facts, host, clock)


def _verify_command(directories: Sequence[Path]) -> Command:
    return suggest(OWN, "sudo backstay verify {}", directories[0]) if directories else NO_COMMAND


def _completed(facts: Facts, running: _Running) -> Facts:
    results: dict[str, Any] = {name: probe.result() for name, probe in running.items()}
    return replace(facts, **results)


def _live(facts: Facts, probes: Probes, clock: Clock) -> LiveFacts | None:
    options = facts.options
    if options is None or machine.stranger_answers(facts, options):
        return None
    live = probes.start("the members", lambda: members.ask(options, clock)).result()
    return members.without_answer(options, live.why) if isinstance(live, Unknown) else live


def _of_services(facts: Facts, probes: Probes, host: Host) -> _Running:
    """Start the probes for container images and systemd units. Both can matter even while etcd is healthy: its next
    start needs the images, and systemd kills it if the unit's start times out.
    """
    running: _Running = {}
    if facts.is_pod and facts.discovery is not None:
        manifests = [pod.path for pod in facts.discovery.static_pods if pod.programs & machine.CONTROL_PLANE]
        running["images"] = probes.start("the images", lambda: check_images(host, manifests))
    if not facts.serves or (facts.installation is not None and facts.installation.service_type in _WAITING_TYPES):
        running["units"] = probes.start(
            "the state of the units", lambda: machine.units(facts, host), _FAILED_UNITS, calls_program=True
        )
        if facts.server is not None:
            running["server_log"] = log_files.journal(facts.server.unit, facts, probes, host)
    return running


def _of_own_member(facts: Facts, search: Search, probes: Probes, host: Host, progress: Progress) -> _Running:
    """Start the probes for this host's member.

    The member's files are normally examined in depth only if etcd is not serving requests. If etcd is serving requests,
    neither its data nor its past errors would justify a recovery.
    """
    etcd, data_dir, is_down = facts.installation, facts.data_dir, not facts.serves
    if etcd is None or etcd.data_dir is None or data_dir is None or facts.unreadable:
        return {}
    history = partial(store.history, data_dir, etcd.wal_dir, whole=is_down or bool(facts.upgrade_to))
    running: _Running = {"history": probes.start("the etcd versions recorded in the data", history)}
    if is_down:
        alone = suggest(OWN, "sudo backstay doctor --data-dir {}", data_dir)
        stored = partial(store.of_member, data_dir, etcd.wal_dir, progress, facts.silent_mounts)
        running["stored"] = probes.start("the state of the data", stored, alone)
    elif facts.lock is not None:
        uncovered = partial(store.uncovered_entries, data_dir, etcd.wal_dir)
        running["uncovered_entries"] = probes.start("the WAL files", uncovered)
    if is_down or facts.has_other_cgroup_driver or (facts.live is not None and facts.live.cut_off):
        running["log"] = probes.start("the etcd log", lambda: read_log(host, etcd), calls_program=True)
    if is_down and etcd.manifest is not None:
        running["kubelet_log"] = log_files.journal(KUBELET, facts, probes, host)
    if search.probe:
        running["sync_seconds"] = probes.start("the fsync latency", lambda: disks.sync_seconds(data_dir))
    return running


def _survivors(facts: Facts, seen: tuple[Survivor, ...], progress: Progress) -> tuple[Survivor, ...]:
    """Inspect this host's member, and return it together with the other members that the operator described with
    `--seen`. The inspection has no timeout, because the operator explicitly asked to compare the members.
    """
    etcd = facts.installation
    if not seen or etcd is None or etcd.data_dir is None or facts.data_dir is None or facts.unreadable:
        return ()
    own = survivors.inspect_member(_Member(etcd.name, facts.data_dir, etcd.wal_dir), stands_by=False, progress=progress)
    # If this host is on standby, prefer the summary line that --stand-by printed for it. Only that line records which
    # host was chosen here to bootstrap the cluster.
    if facts.open_recovery == STANDING_BY:
        own = next((line for line in seen if line.name == own.name and line.stands_by), own)
    return (own, *(line for line in seen if line.name != own.name))


class _Member(NamedTuple):
    cluster_name: str
    data_directory: Path
    log_directory: Path | None
