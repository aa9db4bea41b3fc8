"""Generates incidents on a real etcd by combining a deployment type, a command history, up to two faults and a blocked
probe.

    incident = Incident("unit", 3, "3.7.3", "save", ("27-log-gone",), "client-port-silent")
    with staged(incident, tmp_path) as site:
        site.subject        # the broken host
        site.best_copy      # the acknowledged values that are still recoverable
"""

import contextlib
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import trustme

from backstay.errors import BackstayError
from backstay.text.values import MemberId
from tests.support.faults.firewall import firewall
from tests.support.harness import peers
from tests.support.hosts.kubelet import DATA, MORTAL, PKI, ControlPlane, Ports
from tests.support.hosts.service_manager import UNIT
from tests.support.hosts.supervised_hosts import PREFIX, ContainerHost, Host, PodHost, UnitHost
from tests.support.hosts.three_hosts import lasting_ports
from tests.support.incidents.busy_machine import timed_reads

SETUPS: dict[str, type[Host]] = {"pod": PodHost, "unit": UnitHost, "container": ContainerHost}
RELEASES = ("3.5.35", "3.6.16", "3.7.3")
VALUE = "acknowledged-{:03}"
_SETTLE_SECONDS = 2.0
"""How long to wait for an etcd that neither becomes healthy nor exits. On a slow machine, etcd may still be starting
when `doctor` runs, and `doctor` must not cause harm in that case either.
"""


class Incident(NamedTuple):
    """One generated test case. The string fields are keys into this module's tables."""

    setup: str
    members: int
    release: str
    history: str = "new"
    faults: tuple[str, ...] = ()
    probe: str = "all-answer"

    def __str__(self) -> str:
        faults = "+".join(self.faults) or "healthy"
        return f"{self.setup}{self.members}_{self.release}_{self.history}_{faults}_{self.probe}"


class Site:
    """The hosts of one test cluster, with a model of where the acknowledged values are stored."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self.hosts, self.subject, self.others = hosts, hosts[-1], hosts[:-1]
        self.backup = self.subject.plane.path("/var/lib/backstay/snapshots/etcd.db")
        self.acknowledged: frozenset[bytes] = frozenset()
        self.saved: frozenset[bytes] = frozenset()
        self.whole = {"database", "log"}
        """Which of the broken host's files (database, WAL) still contain every acknowledged value."""

    @property
    def best_copy(self) -> frozenset[bytes]:
        return self.acknowledged if self.others or self.whole else self.saved

    def write(self, count: int = 5) -> None:
        """Write new keys, and wait until every member has them."""
        for _ in range(count):
            value = VALUE.format(len(self.acknowledged)).encode()
            self.change(lambda client, value=value: client.kv.put(PREFIX + b"configmaps/default/" + value, value))
            self.acknowledged |= {value}
        for host in self.hosts:
            host.plane.wait_for(lambda host=host: host.served() == self.acknowledged, "a member does not catch up")

    def change(self, request: Callable[..., object], host: Host | None = None) -> None:
        """Retry a request until it succeeds, because etcd rejects requests during elections and rejects membership
        changes just after startup.
        """
        asked = host or self.hosts[0]

        def succeeds() -> bool:
            with contextlib.suppress(BackstayError), asked.client() as client:
                request(client)
                return True
            time.sleep(0.2)
            return False

        asked.plane.wait_for(succeeds, "etcd refuses a request")

    def run(self, *words: str | Path) -> None:
        printed = self.subject.backstay(*words, "--quiet")
        assert printed.status == 0, f"the history fails at `{words[0]}`: {printed.err}"

    def subject_id(self) -> MemberId | None:
        with self.hosts[0].client() as client:
            members = client.cluster.members().members
        return next((each.member_id for each in members if self.subject.plane.peer_url in each.peer_urls), None)


# --- Earlier backstay commands --------------------------------------------------------------------------------------


def _save(site: Site) -> None:
    site.backup.parent.mkdir(parents=True)
    site.run("snapshot", "save", site.backup)
    site.saved = site.acknowledged


def _restore_beside(site: Site) -> None:
    _save(site)
    site.run("snapshot", "restore", site.backup, "--data-dir", site.subject.plane.path(f"{DATA}-new"))


def _drill(site: Site) -> None:
    _save(site)
    site.run("drill", site.backup, "--etcd", site.subject.plane.peer.etcd)


def _recover(site: Site) -> None:
    _save(site)
    site.run("recover", "--from", site.backup, "--cluster-name", site.subject.name, "--yes")
    site.whole.discard("log")  # The new WAL does not contain the restored keys.


def _join(site: Site) -> None:
    site.run("recover", "--join", site.others[0].plane.endpoint, "--cluster-name", site.subject.name, "--yes")


HISTORIES: dict[str, Callable[[Site], None]] = {
    "new": lambda site: None,
    "save": _save,
    "restore-beside": _restore_beside,
    "drill": _drill,
    "recover": _recover,
    "join": _join,
    "defragment": lambda site: site.run("defragment"),
}


# --- Faults -------------------------------------------------------------------------------------------------------------------


def _nothing(site: Site) -> None:
    pass


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault to inject into a cluster. `before` runs while the member is still healthy, and `after` runs once it has
    stopped.

    `parts` lists what the fault affects, separated by spaces. Two faults are never combined if they affect the same
    part.
    """

    parts: str
    after: Callable[[Site], object] = _nothing
    before: Callable[[Site], object] = _nothing
    members: tuple[int, ...] = (1, 3)
    setups: tuple[str, ...] = tuple(SETUPS)
    releases: tuple[str, ...] = RELEASES


def _flag(name: str, value: str | None) -> Callable[[Site], None]:
    return lambda site: site.subject.set(name, value)


def _add_to_unit(flag: str) -> Callable[[Site], None]:
    def add(site: Site) -> None:
        assert isinstance(site.subject, UnitHost)
        site.subject.add_to_command(flag)

    return add


def _make_unit_wait_for_fork(site: Site) -> None:
    unit = site.subject.plane.path(UNIT)
    unit.write_text(f"{unit.read_text()}Type=forking\n")


def _run_beside(host: Host, statements: str) -> None:
    """Start a background process on the host and wait until it has executed the Python `statements`."""
    program = f"import fcntl, signal, socket; {statements}; print(flush=True); signal.pause()"
    command = [*MORTAL, sys.executable, "-IS", "-c", program, f"{host.root}/"]
    process = host.opened.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
    host.opened.callback(process.kill)
    assert process.stdout is not None and process.stdout.readline()


def _take_port(which: str) -> Callable[[Site], None]:
    def take(site: Site) -> None:
        plane = site.subject.plane
        _run_beside(site.subject, f"kept = socket.create_server({(plane.address, getattr(plane.ports, which))})")

    return take


def _lock(site: Site) -> None:
    database = str(site.subject.data / "member/snap/db")
    _run_beside(site.subject, f"kept = open({database!r}); fcntl.flock(kept, fcntl.LOCK_EX)")


def _listen_elsewhere(site: Site) -> None:
    site.subject.set("listen-peer-urls", f"https://192.0.2.77:{site.subject.plane.ports.peer}")


def _change_key(site: Site) -> None:
    site.subject.write(f"{PKI}/etcd/server.key", trustme.CA().private_key_pem.bytes().decode())


def _overwrite(file: Path, offset: int, count: int) -> None:
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(b"\xff" * count)


def _damage_database(site: Site) -> None:
    _overwrite(site.subject.data / "member/snap/db", 0, 16384)
    site.whole.discard("database")


def _damage_log(site: Site) -> None:
    _overwrite(min((site.subject.data / "member/wal").glob("*.wal")), 20, 40)
    site.whole.discard("log")


def _lose_log(site: Site) -> None:
    shutil.rmtree(site.subject.data / "member/wal")
    site.whole.discard("log")


def _empty(site: Site) -> None:
    shutil.rmtree(site.subject.data / "member")
    site.whole.clear()


def _empty_as_existing(site: Site) -> None:
    _empty(site)
    site.subject.set("initial-cluster", site.subject.initial_cluster)
    site.subject.set("initial-cluster-state", "existing")


def _move_data(site: Site) -> None:
    site.subject.data.rename(site.subject.plane.path(f"{DATA}-old"))
    site.subject.data.mkdir(mode=0o700)


def _copy_disk(site: Site) -> None:
    """Copy the member's data as a virtual machine snapshot would, then write more keys."""
    site.subject.stop()
    subprocess.run(
        ["cp", "-a", "--sparse=always", site.subject.data / "member", site.subject.root / "older"], check=True
    )
    site.subject.start()
    site.write()


def _put_disk_back(site: Site) -> None:
    _empty(site)
    (site.subject.root / "older").rename(site.subject.data / "member")


def _remove_member(site: Site) -> None:
    site.change(lambda client: (member := site.subject_id()) is None or client.cluster.remove(member))


def _add_as_learner(site: Site) -> None:
    _remove_member(site)
    url = site.subject.plane.peer_url
    site.change(lambda client: site.subject_id() is not None or client.cluster.add((url,), is_learner=True))
    _empty_as_existing(site)


def _add_learner_that_never_starts(site: Site) -> None:
    with site.subject.client() as client:
        client.cluster.add((f"https://127.0.0.9:{site.subject.plane.ports.peer}",), is_learner=True)


def _save_privately(site: Site) -> None:
    with site.subject.client() as client:
        (site.subject.root / "older").write_bytes(b"".join(chunk.blob for chunk in client.maintenance.snapshot()))
    site.write()


def _restore_alone(site: Site) -> None:
    host = site.subject
    _empty(site)
    restore = [str(host.plane.peer.etcdutl), "snapshot", "restore", str(host.root / "older"), f"--data-dir={host.data}"]
    member = [f"--name={host.name}", f"--initial-advertise-peer-urls={host.plane.peer_url}"]
    subprocess.run([*restore, *member, f"--initial-cluster={host.initial_cluster}"], check=True, capture_output=True)
    (host.root / "older").unlink()


def _start_with_other_token(site: Site) -> None:
    """Bootstrap the member with the wrong cluster token, so that it keeps the wrong cluster ID even after the token is
    corrected.
    """
    host = site.subject
    _empty(site)
    host.set("initial-cluster", host.initial_cluster)
    host.set("initial-cluster-state", "new")
    host.set("initial-cluster-token", "other")
    host.log.write_text("")
    host.start()
    host.plane.wait_for(lambda: "cluster ID mismatch" in host.log.read_text(), "the member does not start")
    assert host.process is not None
    host.process.kill()
    host.stop()
    host.set("initial-cluster-token", None)


def _stop_others(site: Site) -> None:
    for host in site.others:
        host.stop()


def _reach_quota(site: Site) -> None:
    host = site.subject
    host.stop()
    host.set("quota-backend-bytes", "1000000")
    host.start()
    host.wait_serving()

    def is_full() -> bool:
        with host.client() as client:
            with contextlib.suppress(BackstayError):
                client.kv.put(b"/fill", b"x" * 50_000)
                time.sleep(0.02)  # etcd updates the database size at its next commit.
                return False
            return bool(client.maintenance.status().errors)

    host.plane.wait_for(is_full, "the quota is not reached")


_DATA = "database log"
FAULTS = {
    "01-unknown-flag": Fault("flag", _flag("debug", "true"), setups=("pod", "container")),
    "01-unknown-flag-in-unit": Fault("flag", _add_to_unit("--debug"), setups=("unit",)),
    "02-bad-value": Fault("quota", _flag("quota-backend-bytes", "8G")),
    "04-set-twice": Fault("flag", _add_to_unit("--snapshot-count=500"), setups=("unit",)),
    "06-no-certificate": Fault("certificate", _flag("cert-file", None)),
    "07-unknown-cipher": Fault("cipher", _flag("cipher-suites", "TLS_NONE")),
    "08-client-port-taken": Fault("client-port", _take_port("client")),
    "09-peer-port-taken": Fault("peer-port", _take_port("peer")),
    "10-foreign-address": Fault("peer-port", _listen_elsewhere),
    "11-certificate-gone": Fault(
        "certificate", lambda site: site.subject.plane.path(f"{PKI}/etcd/server.crt").unlink()
    ),
    "11-other-key": Fault("certificate", _change_key),
    "12-expired": Fault(
        "certificate", lambda site: site.subject.plane.issue_certificates(datetime.now(UTC) - timedelta(days=1))
    ),
    "18-locked": Fault("database", _lock),
    "22-older-etcd": Fault(
        "release", lambda site: site.subject.use(peers.peer("3.6.16")), members=(1,), releases=("3.7.3",)
    ),
    "24-database-damaged": Fault("database", _damage_database),
    "26-log-damaged": Fault("log", _damage_log),
    "27-log-gone": Fault("log", _lose_log),
    "27-log-elsewhere": Fault("log", lambda site: (site.subject.data / "member/wal").rename(site.subject.data / "log")),
    "28-proxy": Fault("proxy", lambda site: (site.subject.data / "proxy").mkdir()),
    "29-disk-went-back": Fault(_DATA, _put_disk_back, _copy_disk, members=(3,)),
    "30-emptied": Fault(_DATA, _empty),
    "30-data-moved": Fault(f"{_DATA} proxy", _move_data),
    "32-emptied-existing": Fault(_DATA, _empty_as_existing),
    "34-removed": Fault("members", _remove_member, members=(3,)),
    "35-restored-alone": Fault(f"{_DATA} proxy", _restore_alone, _save_privately, members=(3,)),
    "35-other-token": Fault(f"{_DATA} members", _start_with_other_token, members=(3,)),
    "37-others-stopped": Fault("others", _stop_others, members=(3,)),
    "38-learner": Fault(f"{_DATA} members", _add_as_learner, members=(3,)),
    "38-learner-never-starts": Fault(f"{_DATA} members", before=_add_learner_that_never_starts, members=(1,)),
    "39-quota": Fault(f"quota {_DATA}", before=_reach_quota, members=(1,)),
    "40-start-pending": Fault("unit-type", _make_unit_wait_for_fork, setups=("unit",)),
}
_DRAWN_APART = ("40-start-pending",)
"""Faults that `generate` skips, because adding them would change its existing test cases. Use `generate_with` for them."""


# --- Faults that make a probe fail ----------------------------------------------------------------------------------

PROBES = (
    "client-port-refused", "peer-port-refused", "log-unreadable", "systemctl-fails",
    "client-port-silent", "peer-port-silent", "log-silent", "systemctl-silent",
)  # fmt: skip


def closed_urls(probe: str, site: Site) -> list[str]:
    """Return the URLs that must be blocked to make `probe` fail, or an empty list if the probe does not use a port. The
    URLs belong to the other members or, in a single-member cluster, to the host itself.
    """
    planes = [host.plane for host in site.others or site.hosts]
    return [plane.endpoint for plane in planes if "client-port" in probe] + [
        plane.peer_url for plane in planes if "peer-port" in probe
    ]


@contextlib.contextmanager
def blocked(probe: str, site: Site) -> Iterator[None]:
    """Make one diagnostic probe fail or hang for the duration of the block."""
    host, is_silent = site.subject, probe.endswith("-silent")
    programs = {"log": {"journalctl"}, "systemctl": {"systemctl"}}.get(probe.partition("-")[0], set())
    host.stuck, host.failing = (programs, set()) if is_silent else (set(), programs)
    pipe = host.root / "run/silent-log"
    if probe == "log-silent":
        os.mkfifo(pipe)
    if probe.startswith("log-"):
        host.link(host.log_path, pipe)
    try:
        with firewall(closed_urls(probe, site), drops=is_silent):
            yield
    finally:
        host.stuck, host.failing = set(), set()
        host.link(host.log_path, host.log)
        if pipe.exists():
            os.close(os.open(pipe, os.O_RDWR))  # Unblock the threads that are waiting on the pipe.
            pipe.unlink()


# --- Cases --------------------------------------------------------------------------------------------------------------------


def is_possible(incident: Incident) -> bool:
    faults = [FAULTS[name] for name in incident.faults]
    parts = [part for fault in faults for part in fault.parts.split()]
    needs = {"recover": 1, "join": 3}.get(incident.history)
    return (
        len(parts) == len(set(parts))
        and (needs is None or (needs == incident.members and incident.setup != "container"))
        and all(incident.members in fault.members and incident.setup in fault.setups for fault in faults)
        and all(incident.release in fault.releases for fault in faults)
    )


def generate(count: int) -> list[Incident]:
    """Deterministically generate `count` distinct incidents. About a sixth have no fault, and about half have a blocked probe."""
    chance, found = random.Random(45), dict[Incident, None]()
    names = [name for name in FAULTS if name not in _DRAWN_APART]
    while len(found) < count:
        faults = chance.sample(names, chance.choices((0, 1, 2), (2, 7, 9))[0])
        probe = chance.choices(("all-answer", *PROBES), (16, 3, 3, 3, 3, 1, 1, 1, 1))[0]
        setup, members, release = chance.choice(list(SETUPS)), chance.choice((1, 3)), chance.choice(RELEASES)
        incident = Incident(setup, members, release, chance.choice(list(HISTORIES)), tuple(sorted(faults)), probe)
        if is_possible(incident):
            found[incident] = None
    return list(found)


def generate_with(fault: str, count: int) -> list[Incident]:
    """Return generated incidents that combine `fault` with at most one other fault."""
    simple = (incident for incident in generate(20 * count) if len(incident.faults) < 2)
    added = (incident._replace(faults=(*incident.faults, fault)) for incident in simple)
    return list(filter(is_possible, added))[:count]


@contextlib.contextmanager
def staged(incident: Incident, place: Path) -> Iterator[Site]:
    """Yield a cluster with the incident's history and faults applied. The probe is not blocked yet."""
    peer, authority, ports = peers.peer(incident.release), trustme.CA(), Ports(*lasting_ports(2), 0, 0)
    planes = [
        ControlPlane(place / f"cp{n}", peer, name=f"cp{n}", authority=authority, ports=ports, address=f"127.0.0.{n}")
        for n in range(1, incident.members + 1)
    ]
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in planes)
    with contextlib.ExitStack() as opened:
        site = Site([opened.enter_context(SETUPS[incident.setup](plane, everybody)) for plane in planes])
        for host in site.hosts:
            host.start()
        site.subject.wait_serving()
        opened.enter_context(timed_reads(*(plane.client for plane in planes)))
        site.write()
        HISTORIES[incident.history](site)
        site.write()
        if incident.faults:
            _break(site, [FAULTS[name] for name in incident.faults])
        yield site


def _break(site: Site, faults: Sequence[Fault]) -> None:
    host = site.subject
    for fault in faults:
        fault.before(site)
    host.stop()
    # Faults that need a running cluster or a member that can still start must be applied first.
    for fault in sorted(faults, key=lambda fault: ("members" not in fault.parts, "database" not in fault.parts)):
        fault.after(site)
    logged = host.log.stat().st_size
    host.start()
    host.plane.wait_for(lambda: host.log.stat().st_size > logged, "etcd is not started")
    settle(host)


def settle(host: Host) -> None:
    """Wait until etcd is healthy or has exited, or until `_SETTLE_SECONDS` have passed."""
    deadline = time.monotonic() + _SETTLE_SECONDS
    while host.process is not None and host.served(0.2) is None and time.monotonic() < deadline:
        time.sleep(0.1)
