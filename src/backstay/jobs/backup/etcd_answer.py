"""Checks whether etcd is available from this host and, if not, whether any member is healthy. Every scheduled run
performs this check.
"""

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
    """The observed health of one etcd member."""

    SERVES = auto()
    HAS_ALARM = auto()
    HIDDEN = auto()
    """The member is running, but it rejects this host's requests or only its peer port is reachable."""
    NO_LEADER = auto()
    SILENT = auto()


class MemberAnswer(NamedTuple):
    """The result of a health check on one member. `why` contains the error message, if any."""

    member: str
    health: Health
    why: str = ""
    is_timeout: bool = False

    @property
    def serves(self) -> bool:
        """Whether the member responds and has a leader."""
        return self.health in (Health.SERVES, Health.HAS_ALARM)


class EtcdAnswer(NamedTuple):
    """The health check results for a cluster.

    `own` contains the results for the endpoints in backstay.toml. If none of those endpoints is available and the last
    backup lists several voting members, they are checked too, and the results are in `members`.
    """

    own: Sequence[MemberAnswer]
    members: Sequence[MemberAnswer] = ()
    failed_runs: int = 0
    """The number of consecutive scheduled runs, including this one, that have detected an outage."""

    @property
    def is_intact(self) -> bool:
        """Whether every configured endpoint is healthy and has no active alarm."""
        return all(answer.health is Health.SERVES for answer in self.own)

    @property
    def serves_here(self) -> bool:
        """Whether at least one configured endpoint responds and has a leader."""
        return any(answer.serves for answer in self.own)

    @property
    def is_outage(self) -> bool:
        """Whether the cluster is down, meaning that no member is known to be available. It is not considered down if
        the health of a majority of members cannot be determined, because they could form a quorum.
        """
        answers = self.members or self.own
        if any(answer.serves for answer in answers):
            return False
        hidden = sum(answer.health is Health.HIDDEN for answer in answers)
        return 2 * hidden <= len(answers)

    @property
    def is_lasting_outage(self) -> bool:
        """Whether the outage has lasted too long to be explained by a restart."""
        return self.failed_runs >= RUNS_BEFORE_ALERT

    @property
    def has_timed_out(self) -> bool:
        """Whether every failed request timed out, in which case etcd may only be slow."""
        return all(answer.is_timeout for answer in (*self.own, *self.members) if not answer.serves)

    @property
    def evidence(self) -> str:
        """The error messages of the failed members, joined into one string."""
        failed = (answer for answer in self.members or self.own if answer.why)
        return "; ".join(f"{answer.member}: {answer.why}" for answer in failed)


def ask_etcd(cluster: Cluster, state: Path, connect: Callable[[], ConnectionOptions]) -> EtcdAnswer:
    """Check the health of the members of `cluster`. Members on other hosts are looked up in the last backup recorded in
    the state directory.
    """
    try:
        options = connect()
    except errors.BackstayError as problem:  # A cluster reset deletes the certificates along with etcd.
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
    """Check a member's client port, then its peer port. With k0s or some firewalls, the client port is only reachable
    from the member's own host.
    """
    answer = MemberAnswer(member.name, Health.SILENT, "its peer port is not accepting connections")
    scheme = (
        # Keep the configured scheme so that a password protected by TLS is never sent in plaintext.
        f"{options.endpoints[0].scheme}://"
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
