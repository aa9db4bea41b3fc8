"""Collect the facts for the periodic health check in `backstay run`. Unlike `gather`, this module does not read etcd's
data files or ask members to compute a hash.
"""

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from backstay.doctor.facts import Facts
from backstay.doctor.live_facts import LiveFacts
from backstay.doctor.probes import machine, members, vitals
from backstay.doctor.vitals.history import Sample
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.compaction import find_compact_revision
from backstay.etcd.connection_options import ConnectionOptions, Endpoint, share_an_endpoint
from backstay.etcd.health import EndpointHealth
from backstay.etcd.messages.results import Alarm, AlarmType
from backstay.host import Host
from backstay.host.discovery import Installation, discover
from backstay.host.discovery.urls import ADVERTISED, host_of, urls_of
from backstay.host.member.find import read_log_in_time
from backstay.https.loopback import is_loopback
from backstay.runtime.clock import Clock
from backstay.snapshot.hash_history import HashHistory, HashHistoryFile
from backstay.text.values import MemberId
lazy from backstay.cluster.certificates.inspect import CertificatePaths, read
lazy from backstay.doctor.probes.log_files import with_last_end
lazy from backstay.doctor.sheet.cells import Cell, Row
lazy from backstay.doctor.sheet.collector import sheet_of
lazy from backstay.etcd.stored_hashes import compare_hashes, hashes_of_earlier_compaction, reader_of

_ALARM = re.compile(r"(?:memberID:\s*(\d+)\s+)?alarm:\s*(\w+)")


def gather_for_watch(
    options: ConnectionOptions,
    samples: tuple[Sample, ...],
    host: Host,
    clock: Clock,
    backup_times: tuple[float, ...] | None = None,
) -> Facts:
    """Collect facts about the cluster that `options` connects to, and about this host if it runs one of the members."""
    urls = [str(endpoint) for endpoint in options.endpoints]
    live, found = members.ask(options, clock, _statuses), discover(host.root, endpoints=urls)
    facts = Facts(clock.now(), host.root, options=options, live=live, samples=samples, backup_times=backup_times)
    installations = found.found or machine.started_by_hand(host)
    if etcd := next((etcd for etcd in installations if _is_member(etcd, urls, live)), None):
        facts = machine.with_installation(facts, replace(found, chosen=etcd), host, clock, stands_by=False)
        # When backstay runs in a pod, it may see etcd's manifest but not the data directory. Do not fall back to a
        # parent directory, because that would report the pod's own disk instead of etcd's.
        data, log = (
            host.disk(path) if path and os.path.exists(path) else None for path in (etcd.data_dir, etcd.wal_dir)
        )
        facts = replace(facts, data_disk=data, wal_disk=log, certificates=machine.certificates_of(facts))
    used = {"CA": options.credentials.cacert, "backstay client certificate": options.credentials.cert}
    seen = {certificate.path for certificate in facts.certificates}
    own = (read(CertificatePaths(what, Path(file))) for what, file in used.items() if file and Path(file) not in seen)
    return replace(facts, certificates=(*facts.certificates, *own), vitals=vitals.take_vitals(facts, host, clock))


def marked_facts(facts: Facts, host: Host) -> list[Cell]:
    """Return the readings that `doctor` would highlight as unusual, for inclusion in an alert. The container runtime
    and the log of a stopped etcd are queried here, so that they are read only when needed.
    """
    if facts.installation is not None and not facts.etcd_processes:
        facts = replace(facts, log=read_log_in_time(host, facts.installation))
    # The periodic health check does not query kubectl or the API server.
    return [cell for cell in sheet_of(with_last_end(facts, host)).marked if cell.row is not Row.API_SERVER]


def compare_members(facts: Facts, state: Path, clock: Clock) -> HashHistory:
    """Check whether the voting members have the same data by comparing the hashes that they stored at an earlier
    compaction. Add the result to this host's record of such comparisons, and return that record.
    """
    if facts.options is None or facts.live is None or not facts.live.statuses:
        return HashHistory()
    cluster = facts.live.statuses[0][1].header.cluster_id
    file = HashHistoryFile(state, cluster)
    voters = {
        status.header.member_id: (health.endpoint, status.header.revision)
        for health, status in facts.live.statuses
        if status.header.cluster_id == cluster and not status.is_learner
    }
    if len(voters) <= 1:
        return file.history
    options = members.hurried(facts.options)
    with contextlib.suppress(BackstayError), contextlib.ExitStack() as stack:
        clients = {
            member: stack.enter_context(Client(options.only(endpoint), clock=clock))
            for member, (endpoint, _) in voters.items()
        }
        newest = max(voters, key=lambda member: voters[member][1])
        compact_revision = find_compact_revision(reader_of(clients[newest]), voters[newest][1])
        file.update(lambda history: history.with_compaction(compact_revision))
        earlier = file.history.compaction_before(compact_revision)
        if earlier is not None:
            agreement = compare_hashes(earlier, hashes_of_earlier_compaction(clients, earlier))
            file.update(lambda history: history.with_stored_hashes(agreement, facts.now.timestamp(), voters[newest][1]))
    return file.history


def _is_member(etcd: Installation, urls: list[str], live: LiveFacts) -> bool:
    """Check whether a local etcd is a member of the monitored cluster. This host may back up a remote cluster while
    running an unrelated etcd.
    """
    listed = {url for member in live.members for url in member.peer_urls if not is_loopback(host_of(url))}
    is_listed = not listed.isdisjoint(urls_of(etcd.flags, ADVERTISED))
    return etcd.data_dir is not None and (is_listed or share_an_endpoint(urls, etcd.client_urls))


def _statuses(options: ConnectionOptions, clock: Clock) -> tuple[EndpointHealth, ...]:
    """Request the status of each endpoint. Alarms are parsed from the status, because an alarm list request would be
    written to etcd's WAL.
    """

    def status_of(endpoint: Endpoint) -> EndpointHealth:
        try:
            with Client(options.only(endpoint), clock=clock) as client:
                status = client.maintenance.status()
        except BackstayError as problem:
            return EndpointHealth(endpoint, problem=problem)
        raised = _ALARM.findall("\n".join(status.errors))
        alarms = (Alarm(MemberId(int(member or 0)), AlarmType.__members__.get(kind, -1)) for member, kind in raised)
        return EndpointHealth(endpoint, status, tuple(alarms))

    with ThreadPoolExecutor(len(options.endpoints), thread_name_prefix="backstay-status") as pool:
        return tuple(pool.map(status_of, options.endpoints))
