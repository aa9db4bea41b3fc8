"""Runs `deploy systemd --start` for one cluster: plans the changes on all hosts, tests them and applies them.

Each host generates its own signing key. The administrator's machine uses the recovery kit to sign new repositories and
the lists of trusted hosts, which the hosts then store, so no private key is transferred. Every step is idempotent.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Protocol

from backstay import errors
from backstay.backups.deploy.environment import needed_variables
from backstay.jobs.deploy.credential_changes import of_repositories
from backstay.jobs.deploy.fleet_keys import FleetKeys
from backstay.jobs.deploy.host_repositories import new_marker
from backstay.jobs.deploy.installation import Setup
from backstay.jobs.deploy.repository_changes import (
    is_to_be_created,
    needs_admission,
    not_shared,
    require_current_location,
)
from backstay.jobs.deploy.signed_documents import sign_admission, sign_repository
from backstay.remote import deployment
from backstay.remote.deployment import HostPlan, Started
from backstay.remote.session import Session
from backstay.repository.trust.documents import TrustedRecipient, require_label
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Progress, Reporter

_PLAN_SECONDS = 3600.0


class Host(Protocol):
    """A machine on which the functions in `deployment` can be called."""

    def call[*Arguments, Result](
        self, function: Callable[[Session, *Arguments], Result], *arguments: *Arguments
    ) -> Result: ...


class ThisMachine(Session):
    """The local machine, used as the `Host` when a command is run without --hosts."""

    def __init__(self, environment: Mapping[str, str], reporter: Reporter, progress: Progress) -> None:
        super().__init__(environment, output=-1, keep_log=lambda _: None)
        self._reporter = reporter
        self._progress = progress

    def call[*Arguments, Result](
        self, function: Callable[[Session, *Arguments], Result], *arguments: *Arguments
    ) -> Result:
        return function(self, *arguments)

    def note(self, message: str, **fields: object) -> None:
        self._reporter.note(message, **fields)

    def warn(self, message: str, **fields: object) -> None:
        self._reporter.warn(message, **fields)

    def watch(self) -> Progress:
        return self._progress


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The deployment changes for one cluster. `create` maps each new repository to its recipients (public keys)."""

    setup: Setup
    hosts: Mapping[str, HostPlan]
    create: Mapping[str, tuple[TrustedRecipient, ...]]

    @property
    def changes_anything(self) -> bool:
        return any(host.changes_anything for host in self.hosts.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class Rollout:
    """The deployment of one cluster's backups to `hosts`. `setup` may contain the shell's entire environment, but only
    the required environment variables are sent to the hosts.
    """

    hosts: Mapping[str, Host]
    setup: Setup
    keys: FleetKeys = field(repr=False)
    config: str = "backstay.toml"
    """The path of the configuration file, used in suggested commands."""
    is_recovered: bool = False

    def plan(self) -> Plan:
        """Plan the deployment without changing anything. Raises an error if the hosts cannot be brought to the desired state."""
        plan = self._plan(self.setup)
        services = {one.type for recipients in plan.create.values() for one in recipients if one.is_service}
        for host in plan.hosts.values():
            services.update(service for facts in host.repositories.values() for service in facts.key_services)
        return self._plan(replace(self.setup, key_services=tuple(sorted(services)))) if services else plan

    def test(self, plan: Plan) -> None:
        """Run the checks that require writing to storage: that new credentials work, and that all hosts share each new
        repository location.
        """
        for name, host in self.hosts.items():
            for repository in plan.hosts[name].new_credentials:
                host.call(deployment.check_credentials, plan.setup, repository)
        for repository in plan.create:
            self._require_shared(plan, repository)

    def create(self, plan: Plan, repository: str, now: datetime) -> None:
        """Create a new repository from the first host."""
        kit = self.keys.kit_to_create(repository, "", self.config)
        documents = sign_repository(plan.create[repository], kit, now)
        next(iter(self.hosts.values())).call(deployment.store_repository, plan.setup, repository, documents)

    def deploy(self, plan: Plan, now: datetime) -> dict[str, Started]:
        """Authorise each host and start its backups. Hosts are processed sequentially because each one modifies the
        list of trusted hosts.
        """
        started = {}
        for name, host in self.hosts.items():
            own = plan.hosts[name]
            for repository in own.admit:
                if repository in plan.create:
                    kit = self.keys.kit_to_create(repository, "", self.config)
                else:
                    kit = self.keys.kit_for(repository, own.repositories[repository].roots)
                request = host.call(deployment.create_key, plan.setup, repository)
                number, document = sign_admission(request.documents, request.key, _label_of(name), kit.root, now)
                host.call(deployment.store_trust, plan.setup, repository, number, document, repository in own.hold)
            started[name] = host.call(deployment.start_backups, plan.setup, own)
        return started

    def _plan(self, setup: Setup) -> Plan:
        setup = _with_needed_variables(setup)
        found = self._ask_hosts(setup)
        _require_one_cluster(found)
        names = dict.fromkeys(name for plan in found.values() for name in plan.repositories)
        facts = {
            name: {host: plan.repositories[name] for host, plan in found.items() if name in plan.repositories}
            for name in names
        }
        # Refuse to deploy if a repository has moved and backstay.toml still has its old location. Make an exception
        # after a recovery, because backups in the old location are better than none.
        if not self.is_recovered:
            for name in names:
                for one in facts[name].values():
                    require_current_location(name, one)
        new = [name for name in names if is_to_be_created(name, facts[name])]
        hosts = {name: replace(plan, admit=self._admissions(name, plan, new)) for name, plan in found.items()}
        first = next(iter(hosts))
        if not self.is_recovered:
            forgotten = tuple(name for name in names if all(name in plan.admit for plan in hosts.values()))
            hosts[first] = replace(hosts[first], hold=forgotten)
        if not new:
            return Plan(setup=setup, hosts=hosts, create={})
        _, cluster = setup.parsed()
        kit = self.keys.kit_to_create(new[0], facts[new[0]][first].location, self.config)
        documents = [one.documents for one in hosts[first].repositories.values() if one.documents]
        return Plan(
            setup=setup, hosts=hosts, create=dict.fromkeys(new, self.keys.readers(kit, documents, cluster.places))
        )

    def _ask_hosts(self, setup: Setup) -> dict[str, HostPlan]:
        jobs = {name: partial(host.call, deployment.plan_host, setup) for name, host in self.hosts.items()}
        if len(jobs) == 1:
            return {name: job() for name, job in jobs.items()}
        plans = {}
        for name, result in ThreadedWorkers().work(jobs, _PLAN_SECONDS).items():
            if isinstance(result, errors.BackstayError):
                raise result
            plans[name] = result
        return plans

    def _admissions(self, host: str, plan: HostPlan, new: list[str]) -> tuple[str, ...]:
        label = _label_of(host)
        admit = tuple(
            name
            for name, facts in plan.repositories.items()
            if needs_admission(name, host, label, facts, is_recovered=self.is_recovered)
        )
        for name in admit:
            require_label(label)
            if name not in new:
                self.keys.kit_for(name, plan.repositories[name].roots)
        return admit

    def _require_shared(self, plan: Plan, repository: str) -> None:
        (_, creator), *others = self.hosts.items()
        marker = new_marker()
        has_made_directory = creator.call(deployment.put_marker, plan.setup, repository, marker)
        try:
            for name, host in others:
                if not host.call(deployment.finds_marker, plan.setup, repository, marker):
                    raise not_shared(repository, name, plan.hosts[name].repositories[repository].location)
        finally:
            creator.call(deployment.remove_marker, plan.setup, repository, marker, has_made_directory)


def _with_needed_variables(setup: Setup) -> Setup:
    """Return `setup` without unrelated environment variables or the credentials for other clusters' repositories."""
    described = setup.deployment()
    _, cluster = setup.parsed()
    return replace(
        setup,
        variables=of_repositories(needed_variables(described, setup.variables), cluster.places),
        fallback=of_repositories(needed_variables(described, setup.fallback), cluster.places),
    )


def _require_one_cluster(plans: Mapping[str, HostPlan]) -> None:
    if len({plan.cluster_id for plan in plans.values()}) > 1:
        raise errors.HostsDiffer(
            "these hosts would back up different etcd clusters under the same name",
            why=", ".join(f"{name} belongs to cluster {plan.cluster_id:x}" for name, plan in plans.items()),
            next_step="specify hosts from one cluster only; a replacement host must join the cluster first",
        )


def _label_of(host: str) -> str:
    return host.rpartition("@")[2]
