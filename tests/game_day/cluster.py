"""The real etcd cluster of a case: its hosts, its clients, and what each disk holds according to the ledger."""

import contextlib
import random
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trustme

from backstay.errors import BackstayError
from backstay.etcd import Client, Compare, ConnectionOptions, Operation
from tests.game_day.cases import Case
from tests.game_day.ledger import EMPTY, Ledger, State
from tests.support.harness import peers
from tests.support.hosts.kubelet import MORTAL, PKI, WAIT_SECONDS, ControlPlane, Ports
from tests.support.hosts.supervised_hosts import Host, PodHost
from tests.support.hosts.three_hosts import lasting_ports
from tests.support.incidents.generated_incidents import SETUPS

PASSWORD = "of-a-test"
_PUBLISHED = b"/registry/configmaps/kube-system/extension-apiserver-authentication"
_ELECTION_SECONDS, _MINORITY_SECONDS = 20.0, 4.0
"""How long to wait for an etcd that neither serves nor ends: if a majority runs, and if not."""
_LEASE_SECONDS = 365 * 86_400
"""Longer than any game, because `recover` drops a lease that is shorter than the age of its source."""


@dataclass(kw_only=True)
class Disk:
    """The data directory of one member."""

    state: State = EMPTY
    has_database: bool = True
    log_begins: State | None = EMPTY
    """The log has every write after this state; None if the log is lost."""
    before_deletion: State = EMPTY
    """The state before a mass deletion, until a compaction."""


@dataclass(frozen=True)
class Serving:
    """Hosts that serve one state together."""

    hosts: tuple[Host, ...]
    state: State
    revision: int

    def __str__(self) -> str:
        return f"{'+'.join(host.name for host in self.hosts)}: {self.state} at revision {self.revision}"


class Cluster:
    """`hosts` are those that are not lost. `serving` is the result of the last `observe`, with the largest group first."""

    def __init__(self, case: Case, directory: Path, opened: contextlib.ExitStack) -> None:
        self.case, self.directory, self.chance = case, directory, random.Random(case.number)
        self.ledger = Ledger("/registry/configmaps/shop/" if case.has_kubernetes else "/service/shop/", self.chance)
        self.transcript = [str(case)]
        self.hosts = [opened.enter_context(host) for host in _hosts(case, directory)]
        self.lost: list[Host] = []
        self.disks = {host: Disk() for host in self.hosts}
        self.serving: list[Serving] = []
        self.last_served = EMPTY
        """The last state with writes that clients have seen."""
        self._silent: set[int] = set()
        """The processes that did not serve when `observe` gave up waiting."""
        self.second_etcd = None
        if case.has_second_etcd:
            second = other_etcd(self.hosts[0], "second", is_installed=case.is_second_installed)
            self.second_etcd, _ = opened.enter_context(second)

    def bootstrap(self) -> None:
        for host in self.hosts:
            if self.case.has_kubernetes and isinstance(host, PodHost):
                host.add_api_server()
            if self.case.has_passwords:
                host.set("bcrypt-cost", "4")
            host.start()
        for host in self.hosts:
            host.wait_serving()
        if self.case.has_passwords:
            with self.hosts[0].client() as client:
                _require_passwords(client)
        self.observe()

    def note(self, line: str) -> None:
        self.transcript.append(line)

    @property
    def main(self) -> Serving | None:
        """The members that the clients use."""
        return next(iter(self.serving), None)

    def serving_on(self, host: Host) -> Serving | None:
        return next((group for group in self.serving if host in group.hosts), None)

    def is_healthy(self, group: Serving) -> bool:
        """Whether these hosts are all members of their cluster, and none of them is a learner or has an alarm."""
        with group.hosts[0].client() as client:
            members, alarms = retried(client.cluster.members).members, retried(client.maintenance.alarms)
        voters = sorted(member.name for member in members if not member.is_learner)
        return not alarms and len(voters) == len(members) and voters == sorted(host.name for host in group.hosts)

    def observe(self) -> None:
        """Wait until each etcd serves, has ended, or stays without a quorum; then look up what they serve."""
        began = time.monotonic()
        while True:
            answers = {host: answer for host in self.hosts if (answer := self._read(host))}
            silent = {process.pid for host in self.hosts if host not in answers and (process := host.process)}
            may_elect = 2 * (len(answers) + len(silent)) > self.case.members
            patience = _ELECTION_SECONDS if may_elect else _MINORITY_SECONDS
            if silent <= self._silent or time.monotonic() - began > patience:
                break
            time.sleep(0.2)
        self._silent = silent
        groups = [
            Serving(tuple(host for host in answers if answers[host] == answer), *answer[1:])
            for answer in dict.fromkeys(answers.values())
        ]
        groups.sort(key=lambda group: (-len(group.hosts), -len(group.state.kept)))
        if groups != self.serving:
            self.note(f"  serving: {'; '.join(map(str, groups)) or 'nobody'}")
        self.serving = groups
        for host, (_, state, _) in answers.items():
            self.disks[host].state = state
        if groups and groups[0].state.writes:
            self.last_served = groups[0].state

    def await_serving(self, count: int) -> None:
        """Wait until exactly so many hosts serve, and observe."""
        self.hosts[0].plane.wait_for(
            lambda: sum(self._read(host) is not None for host in self.hosts) == count, f"not {count} hosts serve"
        )
        self._silent = {process.pid for host in self.hosts if not count and (process := host.process)}
        self.observe()

    def _read(self, host: Host) -> tuple[int, State, int] | None:
        if host.process is None:
            return None
        prefix = self.ledger.prefix.encode()
        try:
            with host.client(1.0) as client:
                found = client.kv.range(prefix, range_end=prefix + b"\xff")
        except BackstayError:
            return None
        content = {item.key.decode(): item.value.decode(errors="replace") for item in found.items}
        return found.header.cluster_id, self.ledger.identify(content, found.header.revision), found.header.revision

    def write(self, count: int) -> None:
        """The clients write, if any member serves."""
        if self.main is None or not count:
            return
        host, state = self.main.hosts[0], self.main.state
        self._catch_up_logs(self.main.hosts)
        with host.client() as client:
            if self.case.has_kubernetes and not state.content:
                authority = self.chance.randbytes(16).hex().encode() + host.plane.path(f"{PKI}/ca.crt").read_bytes()
                retried(lambda: client.kv.put(_PUBLISHED, authority))
            self.write_with(client, state, count)
        self.observe()

    def _catch_up_logs(self, hosts: Sequence[Host]) -> None:
        """Without its old log, each member of etcd 3.5 drops writes until the new log has reached the index of its database."""
        for host in hosts:
            if self.disks[host].log_begins is None:
                with host.client(0.5) as client:
                    retried(partial(client.kv.delete_range, b"absent"))

    def write_with(self, client: Client, state: State, count: int) -> State:
        lease = retried(lambda: client.lease.grant(_LEASE_SECONDS)).lease_id if self.case.keys == "leased" else 0
        for _ in range(count):
            before, state = state, self.ledger.next_write(state)
            self.ledger.at_revision[_commit(client, before, state, lease)].add(state)
        return state

    def delete_everything(self) -> None:
        if self.main is None or not self.main.state.content:
            return
        self._catch_up_logs(self.main.hosts)
        with self.main.hosts[0].client() as client:
            revision = retried(lambda: client.kv.delete_range(b"/", range_end=b"0")).header.revision
        self.ledger.at_revision[revision].add(self.ledger.mass_deletion(self.main.state))
        for host in self.main.hosts:
            self.disks[host].before_deletion = self.main.state
        self.observe()

    def compact(self) -> None:
        if self.main is None:
            return
        self.note("compaction")
        with self.main.hosts[0].client() as client, contextlib.suppress(BackstayError):  # a restore has compacted it
            client.kv.compact(self.main.revision, physical=True)
        for host in self.main.hosts:
            self.disks[host].before_deletion = EMPTY


def retried[Answer](request: Callable[[], Answer]) -> Answer:
    """etcd refuses requests while it starts, and during elections."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(BackstayError):
            return request()
        time.sleep(0.2)
    return request()


@contextlib.contextmanager
def other_etcd(
    host: Host, name: str, *, is_installed: bool = False
) -> Iterator[tuple[subprocess.Popen[bytes], Client]]:
    """The etcd of another application on `host`. Its settings are variables, so its command line shows no data directory."""
    client_url, peer_url = (f"http://127.0.0.1:{port}" for port in lasting_ports(2))
    host.link(f"/opt/{name}/etcd", host.plane.peer.etcd)
    variables = {
        "ETCD_DATA_DIR": str(host.plane.path(f"/opt/{name}/data")),
        "ETCD_LISTEN_CLIENT_URLS": client_url,
        "ETCD_ADVERTISE_CLIENT_URLS": client_url,
        "ETCD_LISTEN_PEER_URLS": peer_url,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer_url,
        "ETCD_INITIAL_CLUSTER": f"default={peer_url}",
    }
    if is_installed:
        _install(host, name, variables | {"ETCD_DATA_DIR": f"/opt/{name}/data"})
    command = [*MORTAL, str(host.plane.path(f"/opt/{name}/etcd"))]
    with subprocess.Popen(command, env=variables, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            with Client(ConnectionOptions.of([client_url])) as client:
                yield process, client
        finally:
            process.kill()


def _install(host: Host, name: str, variables: Mapping[str, str]) -> None:
    """In the other way than the host's own etcd. Beside a unit, a static pod is what backstay finds first."""
    flags = [
        f"--{variable.removeprefix('ETCD_').lower().replace('_', '-')}={text}" for variable, text in variables.items()
    ]
    if isinstance(host, PodHost):
        unit = f"etcd-{name}.service"
        host.write(f"/etc/systemd/system/{unit}", f"[Service]\nExecStart=/opt/{name}/etcd {' '.join(flags)}\n")
        host.link(f"/etc/systemd/system/multi-user.target.wants/{unit}", Path(f"../{unit}"))
    else:
        host.plane.manifests.mkdir()
        host.plane.write_manifest("etcd", ["etcd", *flags], mounts=dict.fromkeys([f"/opt/{name}"], f"/opt/{name}"))


def _hosts(case: Case, directory: Path) -> list[Host]:
    peer, authority, etcd_ports = peers.peer(case.release), trustme.CA(), lasting_ports(2)
    planes = [
        ControlPlane(
            directory / f"cp{number}",
            peer,
            name=f"cp{number}",
            authority=authority,
            ports=Ports(*etcd_ports, *lasting_ports(2)),
            address=f"127.0.0.{number}",
        )
        for number in range(1, case.members + 1)
    ]
    everybody = ",".join(f"{plane.name}={plane.peer_url}" for plane in planes)
    return [SETUPS[case.installation](plane, everybody) for plane in planes]


def _require_passwords(client: Client) -> None:
    """The test's own client stays admitted by the name in its certificate."""
    client.auth.add_role("root")
    for user in ("root", "apiserver-etcd-client"):
        client.auth.add_user(user, PASSWORD)
        client.auth.grant_role(user, "root")
    client.auth.enable()


def _commit(client: Client, before: State, after: State, lease: int) -> int:
    """Write the difference in one transaction, which takes effect only once if it is repeated. Returns its revision."""
    written = sorted(after.content.items() - before.content.items())
    puts = [Operation.put(key.encode(), value.encode(), lease=lease) for key, value in written]
    deletions = [Operation.delete_range(key.encode()) for key in before.content.keys() - after.content.keys()]
    is_new = Compare.version(max(after.content).encode(), "=", 0)
    return retried(lambda: client.kv.txn((is_new,), (*puts, *deletions))).header.revision
