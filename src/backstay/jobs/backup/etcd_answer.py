"""The question of every run: does etcd serve this host, and if not, does any member serve at all?"""

import logging
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.outage import RUNS_BEFORE_ALERT
from backstay.config.model import Cluster
from backstay.errors.timeouts import is_timeout
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.formats.membership import Member
from backstay.history.last_backups import all_last_backups
lazy from backstay.etcd.member_addresses import own_urls_first
lazy from backstay.recover.peers import accepts

_log = logging.getLogger(__name__)
_ASK_SECONDS = 3.0
_NO_ANSWER = (errors.EndpointUnreachable, errors.DeadlineExceeded, errors.ClusterUnavailable)


class Health(Enum):
    """What one member has shown."""

    SERVES = auto()
    HAS_ALARM = auto()
    HIDDEN = auto()
    """It runs, but refuses this host, or only its peer port is open to it."""
    NO_LEADER = auto()
    SILENT = auto()


class MemberAnswer(NamedTuple):
    """`why` has the words of the failure."""

    member: str
    health: Health
    why: str = ""
    is_timeout: bool = False

    @property
    def serves(self) -> bool:
        """Whether it answers, and has a leader."""
        return self.health in (Health.SERVES, Health.HAS_ALARM)


class EtcdAnswer(NamedTuple):
    """The answers at the `own` endpoints of backstay.toml. If none of them serves, and there are several `members`, also theirs."""

    own: Sequence[MemberAnswer]
    members: Sequence[MemberAnswer] = ()
    failed_runs: int = 0
    """How many runs in a row have found an outage, with this one."""

    @property
    def is_intact(self) -> bool:
        """Whether each endpoint serves, and has no alarm."""
        return all(answer.health is Health.SERVES for answer in self.own)

    @property
    def serves_here(self) -> bool:
        """Whether this host can read etcd."""
        return any(answer.serves for answer in self.own)

    @property
    def is_outage(self) -> bool:
        """Whether no member serves. Members that hide their state may do so, if there are enough of them for a quorum."""
        answers = self.members or self.own
        if any(answer.serves for answer in answers):
            return False
        hidden = sum(answer.health is Health.HIDDEN for answer in answers)
        return 2 * hidden <= len(answers)

    @property
    def is_lasting_outage(self) -> bool:
        """Whether it is too long for a restart."""
        return self.failed_runs >= RUNS_BEFORE_ALERT

    @property
    def has_timed_out(self) -> bool:
        """Whether every failed request timed out, in which case etcd may only be slow."""
        return all(answer.is_timeout for answer in (*self.own, *self.members) if not answer.serves)

    @property
    def evidence(self) -> str:
        """The words of each failure."""
        failed = (answer for answer in self.members or self.own if answer.why)
        return "; ".join(f"{answer.member}: {answer.why}" for answer in failed)


def ask_etcd(cluster: Cluster, state: Path, connect: Callable[[], ConnectionOptions]) -> EtcdAnswer:
    """What the members of `cluster` answer now. The last backup in the `state` directory names those on other hosts."""
    try:
        options = connect()
    except errors.BackstayError as problem:  # a reset removes the certificates together with etcd
        _log.info("querying etcd without credentials: %s", problem)
        options = ConnectionOptions.of(cluster.endpoints)
    options = replace(options, dial_timeout_seconds=_ASK_SECONDS, command_timeout_seconds=_ASK_SECONDS)
    answer = EtcdAnswer(_in_parallel([partial(_ask_endpoint, options, endpoint) for endpoint in options.endpoints]))
    if answer.serves_here:
        return answer
    voters = _remembered_voters(cluster, state)
    if len(voters) <= 1:
        return answer
    return answer._replace(members=_in_parallel([partial(_ask_member, options, member) for member in voters]))


def _in_parallel(questions: Sequence[Callable[[], MemberAnswer]]) -> list[MemberAnswer]:
    with ThreadPoolExecutor(len(questions) or 1, thread_name_prefix="backstay-status") as pool:
        return list(pool.map(lambda ask: ask(), questions))


def _ask_endpoint(options: ConnectionOptions, endpoint: Endpoint) -> MemberAnswer:
    name = str(endpoint)
    try:
        with Client(options.only(endpoint)) as client:
            status = client.maintenance.status()
    except errors.BackstayError as problem:
        is_hidden = not isinstance(problem, _NO_ANSWER) and _accepts(name)
        health = Health.HIDDEN if is_hidden else Health.SILENT
        return MemberAnswer(name, health, problem.why or problem.what, is_timeout(problem))
    if not status.leader:
        return MemberAnswer(name, Health.NO_LEADER, "it has no leader")
    return MemberAnswer(name, Health.HAS_ALARM if status.errors else Health.SERVES)


def _ask_member(options: ConnectionOptions, member: Member) -> MemberAnswer:
    """With k0s, and behind some firewalls, a member's client port is open only to its own host."""
    answer = MemberAnswer(member.name, Health.SILENT, "its peer port is not accepting connections")
    scheme = (
        f"{options.endpoints[0].scheme}://"  # a password that backstay.toml protects with TLS never goes without it
    )
    urls = [url for url in own_urls_first(member.client_urls, member.peer_urls) if url.startswith(scheme)]
    if urls:
        answer = _ask_endpoint(options, Endpoint.parse(urls[0]))._replace(member=member.name)
    if answer.health is Health.SILENT and any(map(_accepts, member.peer_urls)):
        return MemberAnswer(member.name, Health.HIDDEN, "only its peer port is responding", answer.is_timeout)
    return answer


def _remembered_voters(cluster: Cluster, state: Path) -> list[Member]:
    for backups in all_last_backups(state):
        if backups[-1].cluster == cluster.name:
            return [member for member in backups[-1].members if not member.is_learner]
    return []


def _accepts(url: str) -> bool:
    return accepts(url)
