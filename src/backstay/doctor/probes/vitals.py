"""Collect performance data from the responding members: their metrics, the latency of a few test reads, and this host's
etcd log.
"""

import contextlib
import logging
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from statistics import median
from typing import NamedTuple

from backstay.doctor.facts import Facts
from backstay.doctor.probes.deadline import Probes
from backstay.doctor.probes.machine import change_times
from backstay.doctor.vitals.counters import Reading, period_until, reading_of
from backstay.doctor.vitals.diagnosed_causes import diagnose_causes
from backstay.doctor.vitals.episodes import REPEATS
from backstay.doctor.vitals.history import periods_of
from backstay.doctor.vitals.load import Load, load_of
from backstay.doctor.vitals.log_events import Event, EventKind, RecentLog, read_events
from backstay.doctor.vitals.member import HOUR, STALL_SECONDS, USUAL_HEARTBEAT_SECONDS, Observation, Vitals
from backstay.errors import BackstayError
from backstay.errors.known_values import with_known_values
from backstay.errors.unknown import Unknown
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint, share_an_endpoint
from backstay.etcd.member_addresses import own_urls_first
from backstay.etcd.messages.results import Member
from backstay.etcd.metrics_page import Metrics, read_page
from backstay.host import Host, kernel_load
from backstay.host.discovery import Installation
from backstay.host.discovery.urls import ADVERTISED, host_of, urls_of
from backstay.host.interface import LOG_LINES
from backstay.host.logs import OUT_OF_MEMORY, SHORT_LIFE_SECONDS, parse_log, time_of
from backstay.host.member.find import Members
from backstay.recover import journal as recovery_journal
from backstay.runtime import file_status
from backstay.runtime.clock import Clock, SystemClock
from backstay.runtime.wait import poll
from backstay.text.plural import counted
from backstay.text.values import hex_id
lazy from backstay.doctor import service
lazy from backstay.doctor.repairs import journal as repair_journal
lazy from backstay.doctor.subjects.process import REFUSALS

_log = logging.getLogger(__name__)

GLANCE_SECONDS = 1.0
WATCH_SECONDS = 6.0
"""The duration of the extended observation, which `doctor` performs only if there are signs of a problem."""
MOST_LOG_LINES = 20_000

_ANSWER_SECONDS = 3.0
_CLOCK_SECONDS = 60.0
"""Log lines dated more than this far in the future are assumed to have been written with an incorrect clock."""
_SLOW_SECONDS = 0.15
_KILLED_ETCD = re.compile(r"Killed process \d+ \((?:etcd|k3s)")


class _Target(NamedTuple):
    """A member to observe, its candidate endpoints, and its `metrics` endpoint if that is separate."""

    vitals: Vitals
    options: ConnectionOptions
    metrics: Endpoint | None
    answered: Endpoint
    was_late: bool = False
    """Whether a metrics request took long enough to indicate a stall. An entire stall can occur within a single request."""


class _Request(NamedTuple):
    """The duration of one test request. `failure` is the reason why it received no response, if any."""

    seconds: float
    failure: str = ""


def take_vitals(facts: Facts, host: Host, clock: Clock) -> tuple[Vitals, ...]:
    """Collect performance data from each voting member that has responded and has a leader. All requests have a timeout."""
    targets = list({target.vitals.id: target for target in _targets(facts)}.values())
    if not targets:
        return ()
    with ThreadPoolExecutor(2 * len(targets), thread_name_prefix="backstay-vitals") as pool:
        of_hosts = pool.map(
            with_known_values(partial(_with_host, facts=facts, host=host)), [one.vitals for one in targets]
        )
        targets = list(pool.map(lambda target: _with_reading(target, facts, clock), targets))

        def observe(seconds: float) -> list[_Target]:
            return list(pool.map(lambda target: _observed(target, seconds, facts, host, clock), targets))

        is_alone_and_quiet = len(targets) == 1 and not _has_had_delays(targets[0].vitals)
        targets = list(map(_joined, observe(0 if is_alone_and_quiet else GLANCE_SECONDS), of_hosts, strict=True))
        if _is_suspect(targets, facts):
            targets = observe(WATCH_SECONDS)
    members = [target.vitals for target in targets]
    if any(map(_is_defragmented, members)):
        return tuple(replace(member, observation=Observation()) for member in members)
    return tuple(members)


def _joined(target: _Target, of_host: Vitals) -> _Target:
    vitals = replace(
        target.vitals,
        repaired=of_host.repaired,
        log=of_host.log,
        log_command=of_host.log_command,
        pressure=of_host.pressure,
        main_client=of_host.main_client,
    )
    return target._replace(vitals=vitals)


def _is_suspect(targets: Sequence[_Target], facts: Facts) -> bool:
    """Check whether the members need an extended observation. Recent symptoms are also considered, because the brief
    initial sample can fall between two stalls.
    """
    members = [target.vitals for target in targets]
    recent = [replace(member, periods=tuple(member.last_hour)) for member in members]
    was_late = (facts.live is not None and facts.live.was_late) or any(target.was_late for target in targets)
    delayed = [member.name for member in members if is_delayed(member)]
    diagnosed_causes = diagnose_causes(recent)
    _log.info(
        "late responses: %s; delayed: %s; signs: %s", was_late, delayed, [one.evidence for one in diagnosed_causes]
    )
    return bool(was_late or delayed or diagnosed_causes)


def _targets(facts: Facts) -> Iterator[_Target]:
    if facts.live is None or facts.options is None:
        return
    etcd, listed = facts.installation, {member.member_id: member for member in facts.live.members}
    # Skip authentication, which is slow. The read may then be rejected, but it still measures the same latency, because
    # etcd contacts the leader before rejecting it.
    options = replace(
        facts.options,
        credentials=facts.options.credentials.without_login(),
        dial_timeout_seconds=_ANSWER_SECONDS,
        command_timeout_seconds=_ANSWER_SECONDS,
    )
    heartbeat = facts.flags.get("heartbeat-interval", "")
    for health, status in facts.live.statuses:
        if status.is_learner or not status.leader:
            continue
        member = listed.get(status.header.member_id) or Member(status.header.member_id, "", (), (), is_learner=False)
        is_asked_here = etcd is not None and share_an_endpoint([str(health.endpoint)], etcd.client_urls)
        has_own_address = not set(member.peer_urls).isdisjoint(urls_of(facts.flags, ADVERTISED))
        vitals = Vitals(
            name=member.name or (etcd.name if etcd is not None and is_asked_here else "") or hex_id(member.member_id),
            id=hex_id(member.member_id),
            now=facts.now.timestamp(),
            host=host_of(next(iter(member.peer_urls), "")),
            is_local=facts.data_dir is not None and (is_asked_here or has_own_address),
            heartbeat_seconds=max(USUAL_HEARTBEAT_SECONDS, int(heartbeat) / 1000 if heartbeat.isdecimal() else 0),
        )
        advertised = own_urls_first(member.client_urls, member.peer_urls)[:1] if not is_asked_here else ()
        urls = [*advertised, str(health.endpoint)] if len(listed) > 1 else [str(health.endpoint), *advertised]
        endpoints = tuple(dict.fromkeys(map(Endpoint.parse, urls)))
        metrics = _http_endpoint(facts) if vitals.is_local else None
        yield _Target(vitals, replace(options, endpoints=endpoints), metrics, health.endpoint)


def _http_endpoint(facts: Facts) -> Endpoint | None:
    """Return etcd's HTTP endpoint if `--listen-client-http-urls` is set, as it is with k3s. The client address then
    serves only gRPC.
    """
    urls = urls_of(facts.flags, "listen-client-http-urls")
    return Endpoint.parse(urls[0].replace("//0.0.0.0", "//127.0.0.1")) if urls else None


def _with_reading(target: _Target, facts: Facts, clock: Clock) -> _Target:
    """Find an endpoint that reaches this particular member, and read the member's metrics from it. The endpoint that
    the user specified may not be suitable, because it may be a proxy for all members.
    """
    for endpoint in target.options.endpoints:
        chosen = target._replace(options=target.options.only(endpoint))
        metrics, was_late = _read_metrics(chosen, clock)
        # A slow response on other addresses is ignored, because they may be unreachable from this host.
        if metrics is None and endpoint == target.answered:
            target = target._replace(was_late=was_late)
        if metrics is not None:
            reading, load = metrics
            periods = tuple(periods_of(facts.samples, target.vitals.id, reading, facts.backup_times))
            member = replace(target.vitals, reading=reading, load=load, periods=periods)
            return chosen._replace(vitals=member, was_late=target.was_late or was_late)
    return target._replace(options=target.options.only(target.answered))


def _read_metrics(target: _Target, clock: Clock) -> tuple[tuple[Reading, Load] | None, bool]:
    """Return the member's metrics (None if they cannot be read) and whether the request took long enough to indicate a stall."""
    begun = time.monotonic()
    found = None
    with contextlib.suppress(BackstayError, ValueError):
        page = read_page(target.options, target.metrics or target.options.endpoints[0], "/metrics", _ANSWER_SECONDS)
        metrics = Metrics(page)
        if (reading := reading_of(metrics, target.vitals.id, clock.now().timestamp())) is not None:
            found = reading, load_of(metrics)
    return found, time.monotonic() - begun >= STALL_SECONDS


def _observed(target: _Target, seconds: float, facts: Facts, host: Host, clock: Clock) -> _Target:
    """Measure the latency of member list requests and reads. They run concurrently so that a slow read cannot hide a stall."""
    member = target.vitals
    pids = [process.pid for process in facts.etcd_processes if member.is_local]
    waited, begun = kernel_load.processor_wait_seconds(host, pids), time.monotonic()
    with Client(target.options) as client, ThreadPoolExecutor(1, thread_name_prefix="backstay-reads") as pool:
        ask = partial(client.cluster.members, linearizable=False)
        # The first request includes connection setup, so it is counted only if it is very slow.
        first = _time_once(ask)
        reads = pool.submit(_timed, lambda: client.kv.range(b"health", keys_only=True), seconds)
        answers = (*([first] if first.seconds >= STALL_SECONDS else []), *_timed(ask, seconds))
    waited = kernel_load.processor_wait_seconds(host, pids) - waited
    # A timeout indicates a stall of at least that length, but does not measure read latency.
    waits = tuple(one.seconds for one in answers if not one.failure or one.seconds >= STALL_SECONDS)
    observation = Observation(
        answers=member.observation.answers + waits,
        reads=tuple(one.seconds for one in reads.result() if not one.failure),
        failures=member.observation.failures + tuple(one.failure for one in (*answers, *reads.result()) if one.failure),
    )
    if seconds == WATCH_SECONDS and pids:
        observation = replace(observation, processor_wait=waited / (time.monotonic() - begun))
    if seconds and member.load is not None:
        metrics, was_late = _read_metrics(target, clock)
        target = target._replace(was_late=target.was_late or was_late)
        if metrics is not None:
            reading, load = metrics
            observation = replace(observation, period=period_until(reading, member.reading))
            member = replace(member, reading=reading, load=load, watched_load=load - member.load)
    return target._replace(vitals=replace(member, observation=observation, now=clock.now().timestamp()))


def _timed(request: Callable[[], object], seconds: float) -> tuple[_Request, ...]:
    """Repeat a request for the given number of `seconds`, at least once, and return the timings."""
    return tuple(_time_once(request) for _ in poll(SystemClock(), timeout=seconds))


def _time_once(request: Callable[[], object]) -> _Request:
    begun = time.monotonic()
    try:
        with contextlib.suppress(*REFUSALS):  # A rejected request still counts as a response.
            request()
    except BackstayError as problem:
        return _Request(time.monotonic() - begun, problem.why or problem.what)
    return _Request(time.monotonic() - begun)


def _has_had_delays(member: Vitals) -> bool:
    if (reading := member.reading) is None:
        return False
    life = reading.counters
    signs = (life.syncs_over_100ms, life.slow_requests, life.failed_writes, life.elections, life.slow_round_trips)
    return bool(reading.pending_writes or reading.open_requests or life.failed_requests) or any(signs)


def is_delayed(member: Vitals) -> bool:
    """Check whether the observation shows stalls, failed requests or a significant share of slow operations. Isolated
    slow requests and fsyncs are normal on a busy host.
    """
    seen = member.observation
    # A stall that starts near the end of the observation may affect only the last read.
    if max(seen.reads, default=0) >= STALL_SECONDS:
        return True
    if seen.period is not None and member.reading is not None:
        gain = seen.period.gain
        is_stuck = member.reading.pending_writes and not gain.syncs
        if (
            is_stuck
            or 4 * gain.syncs_over_100ms > gain.syncs
            or seen.period.slow_requests >= REPEATS
            or gain.failed_writes
        ):
            return True
        if gain.failed_requests:
            return True
    return bool(seen.failures) or sum(seen.pauses) >= STALL_SECONDS or median(seen.reads or [0]) >= _SLOW_SECONDS


def _is_defragmented(member: Vitals) -> bool:
    watched = member.observation.period
    return bool((member.reading and member.reading.is_defragmenting) or (watched and watched.gain.defragmentations))


def _with_host(member: Vitals, facts: Facts, host: Host) -> Vitals:
    """Add the information that is available only on the member's own host, such as its log and resource pressure."""
    if not member.is_local or (etcd := facts.installation) is None:
        return member
    member = replace(
        member,
        pressure=kernel_load.pressure_text(host),
        main_client=_main_client(facts),
        repaired=_last_intervention(host, member.now),
    )
    found = Probes().start("the etcd log", lambda: _with_log(member, etcd, facts, host), calls_program=True).result()
    return member if isinstance(found, Unknown) else found


def _main_client(facts: Facts) -> str:
    clients = Counter(connection.remote_address for connection in facts.connections)
    return "".join(f"{counted(count, 'connection')} from {address}" for address, count in clients.most_common(1))


def _with_log(member: Vitals, etcd: Installation, facts: Facts, host: Host) -> Vitals:
    """Add the events from the last hour of etcd's log. More lines are read only if the default tail does not cover the
    whole hour.
    """
    since = max(member.now - HOUR, member.repaired)
    ages = (process.started_seconds_ago for process in facts.processes if process.pid == 1)
    booted = next((member.now - age for age in ages if age is not None), 0)
    changed = max(change_times(etcd).values(), default=0)
    for lines in (LOG_LINES, MOST_LOG_LINES):
        if (tail := Members(host).of_installation(etcd).read_log(etcd, lines)) is None:
            return member
        log = read_events(
            tail.lines, since, member.now + _CLOCK_SECONDS, restarts=tail.restarts, booted=booted, changed=changed
        )
        place = tail.place
        if log.begins <= since:
            break
    command = service.etcd_log(replace(facts, log=parse_log(place, ())))
    return replace(member, log=_with_kernel_reasons(log, host), log_command=str(command))


def _last_intervention(host: Host, now: float) -> float:
    with contextlib.suppress(OSError):
        directories = map(host.path, (recovery_journal.DIRECTORY, repair_journal.DIRECTORY))
        times = (file.stat().st_mtime for directory in directories for file in file_status.glob(directory, "*/*.json*"))
        return max((written for written in times if written <= now), default=0)
    return 0


def _with_kernel_reasons(log: RecentLog, host: Host) -> RecentLog:
    """Attribute crashes to OOM kills found in the kernel log, because a killed process cannot log the reason itself."""
    if all(event.kind is not EventKind.CRASH for event in log.events):
        return log
    kills = [time_of(line) or 0 for line in host.kernel_log() if _KILLED_ETCD.search(line)]
    return replace(log, events=tuple(_with_reason(event, kills) for event in log.events))


def _with_reason(event: Event, kills: Sequence[float]) -> Event:
    is_killed = any(0 <= event.time - killed <= (event.seconds or SHORT_LIFE_SECONDS) for killed in kills)
    return event._replace(detail=OUT_OF_MEMORY) if event.kind is EventKind.CRASH and is_killed else event
