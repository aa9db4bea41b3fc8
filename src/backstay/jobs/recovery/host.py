"""Prepares the recovery of one host. The same code is used for local commands and for commands with `--hosts`."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple, Self

from backstay import errors
from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.cluster.api_server import read_api_server
from backstay.cluster.etcd_search import find_etcd_on
from backstay.cluster.start_timeouts import ELECTION_SECONDS
from backstay.errors.suggest import Command, advice, arguments, fragment
from backstay.etcd.health import serves_reads
from backstay.host.api_server_readiness import is_working, readiness
from backstay.host.discovery import EtcdHost, HostFiles, discover
from backstay.host.discovery.k0s_snap import find_controller, is_of_k0s
from backstay.host.manual import ManualHost
from backstay.jobs.recovery.choice import SourceChooser, SourceRequest
from backstay.jobs.recovery.own_backups import former_members, own_backups, remembered_members
from backstay.recover import (
    HostFacts,
    JoinFacts,
    JoinOptions,
    JoinPlan,
    RecoverFacts,
    RecoverOptions,
    RecoverPlan,
    Recovery,
    RecoveryTools,
    gather_facts,
    gather_host,
    gather_join,
    make_plan,
    plan_join,
)
from backstay.recover.distributions.k0s import refuse_new_authorities
from backstay.recover.host.admin_kubeconfig import ADMIN_CONF, BALANCER_SECONDS, read_kubeconfig, why_kubectl_fails
from backstay.recover.host.client_access import NOT_CHECKED, ClientAccess, check_client_access
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.encryption_keys import KeyPlan, beside_peers, unreadable_problem, with_keys
from backstay.recover.host.facts import files_of, find_api_components, find_api_server
from backstay.recover.host.new_host import FilesOfNewHost
from backstay.recover.host.plan import HostPlan
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.join.decision import decide_join
from backstay.recover.journal import RecoveryJournal
from backstay.recover.observation import observe_cluster, with_hashes
from backstay.recover.peers import accepts, with_short_deadline
from backstay.recover.rollback import is_of_several
from backstay.recover.rollback_keys import RollbackKeyFile, plan_old_keys, unchecked
from backstay.recover.standby import later_than
from backstay.repository.points.companions import CompanionFile
from backstay.resolve.clusters import given_credentials
from backstay.resolve.configured_backups import find_configured_backups
from backstay.resolve.login import with_configured_login
from backstay.resolve.sources import Sources
from backstay.runtime import file_status
from backstay.runtime.wait import poll, wait_until
from backstay.telemetry import Reporter
from backstay.verdict.description import names_of
from backstay.verdict.membership import serving_without
from backstay.verdict.state import HERE, ClusterState
from backstay.verdict.table import decide
from backstay.verdict.verdicts import Healthy, Refusing, Verdict

_OLD_STATE_SECONDS = 45.0
"""How long a rollback waits for the previous control plane. The kubelet scans its manifests every 20 s, and a much
longer wait is pointless because the previous control plane may never have worked.
"""


class PlannedBootstrap(NamedTuple):
    """A recovery plan together with the facts and options that it was built from."""

    plan: RecoverPlan
    facts: RecoverFacts
    options: RecoverOptions


@dataclass(frozen=True, slots=True)
class RecoveryHost:
    """The host being recovered. The credentials for its etcd are in the `tools` and `sources` fields."""

    tools: RecoveryTools
    sources: Sources
    reporter: Reporter
    unrouted: str = ""
    """An API server address that has already been reported as not routing to the recovered cluster."""

    @classmethod
    def open(cls, tools: RecoveryTools, sources: Sources, reporter: Reporter) -> Self:
        """Create a `RecoveryHost` with the etcd credentials resolved, prompting for the password if `sources` allows it."""
        etcd, access = cls(tools, sources, reporter).discover().chosen, sources.access
        urls = etcd.client_urls if etcd is not None else ()
        connection = sources.complete(
            with_configured_login(sources.connection, urls, access.environment, config=access.config)
        )
        unpacking = access.unpacking(tools.progress, adopt_log=sources.adopt_log, source_wal_dir=sources.source_wal_dir)
        tools = replace(tools, credentials=given_credentials(connection), unpacking=unpacking)
        return cls(tools, replace(sources, connection=connection), reporter)

    @property
    def recovery(self) -> Recovery:
        """The `Recovery` that executes plans on this host."""
        return Recovery(self.tools)

    def discover(self) -> EtcdHost:
        """Discover the etcd installations on this host, including one that a recovery has stopped."""
        host = self.tools.host
        return discover(host.root, files=files_of(host, self.recovery.stopped()), data_dir=self.tools.data_dir)

    def facts(self, new_files: FilesOfNewHost | None = None, *, shall_start: bool = False) -> HostFacts:
        """Gather the facts about this host. Raises the same errors as `gather_host`."""
        tools = self.tools
        return gather_host(
            tools.data_dir,
            tools.host,
            tools.clock,
            self.recovery.stopped(),
            shall_start=shall_start,
            skip_preflight=tools.skip_preflight,
            new_files=new_files,
            credentials=tools.credentials,
        )

    def observe(self, *, is_recovered: bool = False) -> ClusterState | None:
        """Return the cluster's state as seen from this host, or None if the host has no etcd member.

        This normally also looks for the members listed in the host's last backups, and compares the members' hashes.
        Both checks are skipped right after a recovery (`is_recovered`), because a host that has joined the cluster has
        just performed them.
        """
        if (etcd := self.discover().chosen) is None or etcd.data_dir is None:
            return None
        etcd = replace(etcd, credentials=self.tools.credentials.with_defaults(etcd.credentials))
        if is_recovered:
            return observe_cluster(etcd, self.tools.clock)
        backups = own_backups(etcd, self.sources.access, self.tools.host)
        remembered = [one for one in remembered_members(backups) if one.name not in former_members(backups)]
        state = observe_cluster(etcd, self.tools.clock, remembered, [series[-1] for series in backups])
        return with_hashes(state, etcd, self.tools.clock)

    def url_to_join(self, *, prints_steps: bool) -> str | None:
        """Return the URL through which this host should join the other members, or None if it should not join. Raises
        the same errors as `decide_join`.
        """
        if (state := self.observe()) is None:
            return None
        decision = decide_join(state, prints_steps=prints_steps)
        if decision.warning:
            self.reporter.warn(decision.warning)
        return decision.url

    def next_verdict(self) -> Verdict:
        """Assess the cluster's health after a recovery, allowing time for a leader election because the member has just
        restarted.
        """
        verdict: Verdict = Healthy()
        recovered = replace(self, tools=replace(self.tools, data_dir=self.recovery.data_directory()))
        for _ in poll(self.tools.clock, timeout=ELECTION_SECONDS):
            state = recovered.observe(is_recovered=True)
            assert state is not None
            if isinstance(verdict := decide(state), Healthy | Refusing):
                break
        if isinstance(verdict, Healthy) and state is not None and (refusal := recovered._refusal()):
            return Refusing((replace(state.members[0], refusal=refusal),))
        return verdict

    def _refusal(self) -> str:
        return unreadable_problem(self.recovery.unreadable()) or self.wait_for_kubectl()

    def has_api_server(self) -> bool:
        """Check whether this host has an API server that uses the etcd being recovered."""
        return external_etcd(self.discover()) is not None or self.facts().api_server_port is not None

    def wait_for_kubectl(self) -> str:
        """Wait for kubectl to work on this host after a recovery. Return the reason for failure, or "" if kubectl works
        or the check is skipped.

        The check is skipped if the host has no API server or admin.conf. It is also skipped if the address in
        admin.conf has already been reported as not routing to the recovered cluster.
        """
        host, clock = self.tools.host, self.tools.clock
        if not file_status.exists(host.path(ADMIN_CONF)) or not self.has_api_server():
            return ""
        if self.unrouted and (admin := read_kubeconfig(host, ADMIN_CONF)) and admin.server == self.unrouted:
            return ""
        self.tools.progress.begin("checking kubectl access to the API server", None)
        why = why_kubectl_fails(host, clock, BALANCER_SECONDS)
        self.tools.progress.finish()
        return why

    def check_client_access(self) -> ClientAccess:
        """Check that the original cluster's nodes and users can connect after its control plane has been restored."""
        host = self.tools.host
        files = HostFiles(host.root)
        found = self.discover()
        components = find_api_components(host, found) if external_etcd(found) else self.facts().components
        port, address = find_api_server(files, components)
        server = read_api_server(found, files)
        if port is None or server is None:
            return NOT_CHECKED
        self.tools.progress.begin("checking node access to the API server", None)
        access = check_client_access(
            host, address, port, server.flags.get("advertise-address", address), self.tools.clock
        )
        self.tools.progress.finish()
        return access

    def chooser(self, request: SourceRequest) -> SourceChooser:
        """Create a `SourceChooser`, which the caller must close."""
        tools = self.tools
        return SourceChooser(request, tools.host, tools.clock, self.reporter, tools.progress)

    def options(self, asked: RecoverOptions) -> RecoverOptions:
        """Return a copy of the requested options with the settings that apply to every plan on this host, such as the
        data directory and credentials.
        """
        tools = self.tools
        return replace(
            asked,
            data_dir=tools.data_dir,
            unpacking=tools.unpacking,
            skip_preflight=tools.skip_preflight,
            credentials=tools.credentials,
        )

    @contextmanager
    def plan_bootstrap(
        self, request: SourceRequest, asked: RecoverOptions, program: Path | None = None
    ) -> Iterator[PlannedBootstrap]:
        """Yield a plan to bootstrap a cluster on this host. `program` is the etcd binary with which the restored data
        is verified.

        If the recovery source has to be downloaded, it is available only inside the `with` block.
        """
        tools, recovery = self.tools, self.recovery
        found = find_etcd_on(tools.host, program, self.sources.access.environment.get("PATH", ""))
        # Take the timestamp first, so that any later recovery invalidates this plan.
        began = later_than(asked.seen, recovery.moment())
        with self.chooser(request) as chooser:
            with recovery.planning(ignores_join=tools.has_driver), self._naming_other_cluster():
                stopped = recovery.stopped()
                options = replace(self.options(asked), program=found)
                options = chooser.for_host(options, stopped, partial(self.facts, shall_start=True))
                facts = gather_facts(options, tools.host, tools.clock, tools.progress, stopped)
                facts = replace(facts, warnings=(*facts.warnings, *self._check_k0s(facts)))
                plan = with_keys(make_plan(facts, options, began, tools.host.root), options.keys.get(HERE, KeyPlan()))
            yield PlannedBootstrap(plan, facts, options)

    @contextmanager
    def plan_join(
        self, request: SourceRequest, asked: JoinOptions, files: Sequence[CompanionFile] = ()
    ) -> Iterator[tuple[JoinPlan, JoinFacts]]:
        """Yield a plan for this host to join the cluster.

        A new host receives `files`, or the control-plane files from the source in `request`. The staged files are only
        available inside the `with` block.
        """
        tools, recovery = self.tools, self.recovery
        began = recovery.moment()
        with self.chooser(request) as chooser:
            with recovery.planning(ignores_join=tools.has_driver):
                facts = self.join_facts(asked, chooser.stage(chooser.saved_files() if request.text else files or None))
                keys, staged = chooser.keys_to_join(facts, recovery.stopped())
                facts = replace(facts, staged=staged)
                plan = with_keys(plan_join(facts, began, tools.host.root), keys)
            yield plan, facts

    def api_server_keys(self) -> HostKeys | None:
        """Return the encryption keys of this host's API server, or None if it has no API server for this etcd or the
        keys are unknown.
        """
        if not self.has_api_server():
            return None
        return read_host_keys(files_of(self.tools.host, self.recovery.stopped()), self.discover())

    def plan_old_keys(self, plan: HostPlan, hosts: Mapping[str, HostKeys]) -> dict[str, KeyPlan] | None:
        """Determine the encryption keys needed to read the data from before the recovery. The backups known to this
        host are searched for those keys.
        """
        self.tools.progress.begin("checking encrypted values", None)
        found = self.discover()
        with self.chooser(SourceRequest("", self.sources)) as chooser:
            return plan_old_keys(plan, hosts, partial(chooser.saved_keys, found, found.chosen))

    def keys_to_roll_back(self, journal: RecoveryJournal) -> KeyPlan:
        """Plan the encryption keys that the API server needs after a completed recovery is rolled back."""
        files = files_of(self.tools.host, self.recovery.stopped())
        if journal.plan.api_server_port is None or (present := read_host_keys(files, self.discover())) is None:
            return KeyPlan()
        pki = SavedPki(self.tools.host, journal.path.parent, self.tools.disk)
        before = read_host_keys(pki.files_before(files), self.discover()) or present
        own = RollbackKeyFile(HostFiles(files.root), [journal.path.parent]).read(before)
        plans = self.plan_old_keys(journal.plan, {HERE: own})
        keys = plans[HERE] if plans else unchecked(own)
        # Hosts whose EncryptionConfiguration was not replaced by the recovery keep their current keys.
        return beside_peers(keys, own, [before.text]) if is_of_several(journal.plan) else keys

    def wait_for_old_state(self, plan: HostPlan) -> bool:
        """Wait for etcd and the API server to respond after `plan` has been rolled back. Return False on timeout."""
        tools = self.tools
        credentials = tools.credentials.with_defaults(plan.credentials)
        options = with_short_deadline([plan.client_url], credentials)

        def answers() -> bool:
            if not accepts(plan.client_url) or serves_reads(options, clock=tools.clock) is False:
                return False
            return plan.api_server_port is None or is_working(readiness(plan.api_server_port, plan.api_server_address))

        tools.progress.begin("waiting for the control plane", None)
        return bool(wait_until(answers, tools.clock, timeout=_OLD_STATE_SECONDS))

    def join_facts(self, asked: JoinOptions, new_files: FilesOfNewHost | None) -> JoinFacts:
        """Gather the current facts about this host and the cluster that it will join. Raises the same errors as `gather_join`."""
        tools = self.tools
        options = replace(
            asked,
            data_dir=tools.data_dir,
            skip_preflight=tools.skip_preflight,
            credentials=tools.credentials,
            new_files=new_files,
        )
        return gather_join(options, tools.host, tools.clock, tools.progress, self.recovery.stopped())

    def _check_k0s(self, facts: RecoverFacts) -> tuple[str, ...]:
        """On a k0s controller, check that the host's CAs still match the backup, and return any warnings (see
        `refuse_new_authorities`).

        The check is skipped when recovering from the host's own data, because that data matches the host's keys.
        """
        files = HostFiles(self.tools.host.root)
        controller = find_controller(files) if is_of_k0s(facts.etcd) else None
        if controller is None or facts.is_source_in_use:
            return ()
        return refuse_new_authorities(facts.choice, controller, files)

    def _about_deleted_keys(self) -> str:
        """Return advice on restoring deleted keys, because a user who tries to recover a healthy etcd is probably just
        missing some keys.

        The advice applies only to a manually started etcd that has a configured repository. For any other etcd, return
        "".
        """
        host = self.tools.host
        if not isinstance(host, ManualHost):
            return ""
        access = self.sources.access
        places = find_configured_backups(host.etcd.client_urls, access.environment, host, config=access.config)
        if not places.repositories:
            return ""
        login = self.tools.credentials.with_defaults(host.etcd.credentials)
        flags = {
            "--endpoints": host.etcd.endpoint,
            "--cacert": login.cacert,
            "--cert": login.cert,
            "--key": login.key,
            "--user": login.user or (places.cluster.user if places.cluster else ""),
            "--encryption-config": str(host.etcd.store_keys or ""),
        }
        return advice(
            "to restore deleted keys, run `backstay restore-keys {} --prefix {} {}`, which lists them and asks for "
            "confirmation. Alternatively, ",
            places.repositories[0],
            "",
            arguments(fragment("{} {}", Command(flag), value) for flag, value in flags.items() if value),
        )

    @contextmanager
    def _naming_other_cluster(self) -> Iterator[None]:
        """Add more specific advice to a `ClusterHealthy` error.

        The error can also be raised if this host already serves the requested data, but other members serve different
        data. Such a cluster is not healthy, so in that case the error message is replaced too.
        """
        try:
            yield
        except errors.ClusterHealthy as problem:
            if first := self._about_deleted_keys():
                problem.next_step = advice("{}{}", first, problem.next_step)
            state = None if self.tools.has_driver else self.observe()
            if (
                state is not None
                and (own := state.members[0]).serves
                and (apart := serving_without(own, state.members))
            ):
                problem.what = (
                    f"{own.name} is already serving this data, but etcd on {names_of(apart)} is serving different data"
                )
                problem.next_step = advice(
                    "to discard the data on those hosts, run `sudo backstay recover --join {}` on each of them. "
                    "Alternatively, {}",
                    self.facts().join_url,
                    problem.next_step,
                )
            raise
