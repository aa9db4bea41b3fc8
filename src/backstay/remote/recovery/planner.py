"""Creates a multi-host recovery plan from the assessment of the cluster, without changing anything.

observe the members -> read the sources -> decide -> preview each host's part -> run the safety checks
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby
from urllib.parse import urlsplit

from backstay import errors
from backstay.backups.companions.host_keys import HostKeys
from backstay.errors import BackstayError
from backstay.errors.suggest import advice
from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint
from backstay.history.heads import KnownState
from backstay.host.member.interface import Obstacle
from backstay.recover import RecoverPlan
from backstay.recover.data_stamp import data_has_changed
from backstay.recover.host.encryption_keys import KeyPlan
from backstay.recover.host.lockout import AskPki
from backstay.recover.host.reachability import find_obstacles, refuse_unreachable
from backstay.recover.host.saved_pki import SavedControlPlane
from backstay.recover.sources.candidate import Kind
from backstay.recover.sources.choice import Ask, source_unclear
from backstay.recover.sources.inventory import describe
from backstay.recover.sources.reader import LOCKED
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.cluster_keys import keys_of_hosts, notices_of_hosts, once_for_hosts, unreadable_on_hosts
from backstay.remote.recovery.connections import blocked_connections
from backstay.remote.recovery.inspection import Role, ask_members, has_changed, has_gone_back, is_serving
from backstay.remote.recovery.observer import Observation, is_entry_of, observe_members, with_sources
from backstay.remote.recovery.pki_decision import PkiDecider, PkiDecision
from backstay.remote.recovery.plan import BEST_SOURCE, Action, ClusterPlan, PlannedHost, PlannedSource, RemovedMember
from backstay.remote.recovery.preview import HostPreview, Preview, preview_bootstrap, preview_host, read_files
from backstay.remote.recovery.refusals import Refusals
from backstay.remote.recovery.request import Request
from backstay.remote.ssh import RemoteHost
from backstay.remote.tunnel import needs_tunnel
from backstay.runtime.clock import Clock
from backstay.text.notices import notice_fields, notices_of
from backstay.text.values import MemberId, hex_id
from backstay.verdict import description, table, verdicts
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.membership import members_with, name_of, serving_clusters
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import ClusterState, MemberState, Source
from backstay.verdict.verdicts import Members, Verdict
from backstay.verdict.writes import has_open_break

_ABSENT = (errors.SourceNotFound, errors.RepositoryMissing)


class Planner:
    """Creates a recovery plan for `hosts`. `gone` lists the members that the operator has declared permanently lost
    with `--gone`.
    """

    def __init__(
        self, hosts: Hosts, request: Request, gone: tuple[str, ...], plan_id: str, clock: Clock, ask_pki: AskPki
    ) -> None:
        self._ask_pki = ask_pki
        self._pki = PkiDecision()
        self._hosts, self._request, self._id, self._clock = hosts, request, plan_id, clock
        self._refusals, self._gone = Refusals(hosts, gone), gone
        self._seen = Observation({}, ())
        self._with_secrets: set[str] = set()
        self._api_servers: dict[str, HostKeys] = {}
        self.keys: dict[str, KeyPlan] = {}
        """The new EncryptionConfiguration for each host that needs one, set by `plan`. It is secret, so it is not
        stored in the plan.
        """

    @property
    def saved_pki(self) -> SavedControlPlane | None:
        """The control-plane files to store. Set only if the hosts have different CAs, and only after `plan` has been called."""
        return self._pki.saved

    def plan(self, wanted: SourceOptions, ask: Ask) -> ClusterPlan:
        """Plan a recovery of all hosts from the `wanted` source, or from the best available one. If there is no clear
        best source, `ask` lets the operator choose.

        Raises `StartPrevented`, one of the errors in `refusals`, or an error from a host.
        """
        self._observe()
        if wanted != BEST_SOURCE:
            return self._plan_named(*self._places_of(wanted))
        verdict = self._decide_with_key()
        if isinstance(verdict, verdicts.Choose):
            verdict = self._decide_with_values()
        match verdict:
            case verdicts.Choose():
                chosen = self._ask(verdict, ask)
                return self._plan_named([chosen.host], chosen.options)
            case verdicts.Bootstrap(founder, Source() as source):
                return self._plan_bootstrap([founder.host], source.options, is_named=False)
            case verdicts.Join():
                return self._plan_joins(verdict)
            case _:  # `Refusals` handles all remaining cases.
                raise self._refusal(verdict)

    def refuse_changes(self, plan: ClusterPlan) -> None:
        """Check the hosts again, because their state may have changed while the operator was reading the plan.

        Raises `RecoveryOvertaken` if a member is running again or its data has changed, or `StartPrevented` if a
        required network connection fails.
        """
        request, state, seen = self._request.public, self._seen.state, self._seen.hosts
        down = [member.host for member in self._seen.having(Role.MEMBER) if not member.serves]
        answers = self._hosts.run(lambda host: host.call(is_serving, request, 0.0), down)
        if back := [name for name, serves in answers.items() if serves]:
            raise errors.RecoveryOvertaken(
                f"etcd on {', '.join(back)} is serving requests again, so nothing was changed",
                next_step="rerun the command",
            )
        self._refuse_returned_members(plan)
        replaced = [part.host for part in plan.doing(Action.BOOTSTRAP, Action.JOIN) if not part.is_new]
        answers = self._hosts.run(
            lambda host: host.call(has_changed, request, seen[host.name].stamp, state.is_empty(seen[host.name].member)),
            replaced,
        )
        # Also check that the members that keep running have not lost data since planning. The plan is safe only because
        # their data was compared with the data that the joining members will discard.
        kept = [part.host for part in plan.doing(Action.KEEP) if part.member]
        answers |= self._hosts.run(
            lambda host: host.call(has_gone_back, request, seen[host.name].stamp, seen[host.name].member.revision), kept
        )
        if changed := [name for name, is_changed in answers.items() if is_changed]:
            raise data_has_changed(", ".join(changed))
        refuse_unreachable(self._blocked_connections(plan), skip=request.skip_preflight)

    def _refuse_returned_members(self, plan: ClusterPlan) -> None:
        """Raise `RecoveryOvertaken` if a member listed in --gone is running again. The host that creates the new
        cluster would also detect this, but only after the members have been stopped.
        """
        present = self._seen.having(Role.MEMBER, Role.NEW)
        for founder in plan.doing(Action.BOOTSTRAP):
            listed = self._seen.hosts[founder.host].member.lists
            absent = (entry for entry in listed if not any(is_entry_of(entry, one) for one in present))
            gone = tuple(entry for entry in absent if name_of(entry) in plan.gone)
            answers = self._hosts[founder.host].call(ask_members, self._request.public, gone) if gone else ()
            if back := tuple(member for member in answers if member.is_running):
                raise errors.RecoveryOvertaken(
                    f"etcd on {description.names_of(back)} is running again, so nothing was changed",
                    next_step="rerun the command with that host in --hosts instead of --gone",
                )

    # Observation and assessment

    def _observe(self) -> None:
        seen = observe_members(self._hosts, self._request.public)
        self._gone = _as_member_names(
            self._gone, [entry for host in seen.hosts.values() for entry in host.member.lists]
        )
        self._refusals.refuse_wrong_hosts(seen, self._gone)
        members = [member.host for member in seen.having(Role.MEMBER)]
        self._seen = with_sources(seen, self._hosts, self._request.public, members)

    def _decide_with_key(self) -> Verdict:
        """Assess the cluster, reading any encrypted sources that affect the result.

        The operator's secrets can decrypt every backup, so they are sent to a host only if that host needs them to read
        such a source.
        """
        while True:
            verdict = table.decide(self._seen.state, table.Request(gone=self._gone))
            host = next((source.host for source in _locked_in(verdict)), None)
            if host is None or host in self._with_secrets or not self._request.has_secrets:
                return verdict
            self._with_secrets.add(host)
            self._seen = with_sources(self._seen, self._hosts, self._request, [host])

    def _decide_with_values(self) -> Verdict:
        """Assess the cluster again after hashing the sources' values, so that the operator sees accurate numbers when
        choosing a source.
        """
        members = sorted(self._seen.having(Role.MEMBER), key=lambda member: member.serves)
        for _, alike in groupby(members, key=lambda member: (member.serves, member.host in self._with_secrets)):
            names = [member.host for member in alike]
            self._seen = with_sources(self._seen, self._hosts, self._request_for(names[0]), names, reads_values=True)
        return table.decide(self._seen.state, table.Request(gone=self._gone))

    def _refusal(self, verdict: Verdict, *, is_named: bool = False) -> BackstayError:
        has_tried_key = any(source.host in self._with_secrets for source in _locked_in(verdict))
        return self._refusals.of_verdict(verdict, self._seen, has_tried_key=has_tried_key, is_named=is_named)

    def _ask(self, verdict: verdicts.Choose, ask: Ask) -> Source:
        """Ask the operator to select a source. Raises `SourceUnclear` if none is selected."""
        offered: dict[object, Source] = {}
        for source in (source for source in verdict.sources if source.options.text):
            # Remove duplicates, because every host reports the same unreadable sources in a shared repository.
            offered.setdefault(source if source.state is not None else (source.options, source.time), source)
        verdict = replace(verdict, sources=tuple(offered.values()))
        state = self._seen.state
        lines = [describe(source, verdict.sources) + _holders_text(state, source) for source in verdict.sources]
        if (answer := ask(lines)) is None:
            raise self._refusals.of_choice(verdict, lines)
        return verdict.sources[answer]

    def _places_of(self, wanted: SourceOptions) -> tuple[list[str], SourceOptions]:
        """Return the hosts on which to look for the recovery source, in order of preference, and the options that
        select the source. `--from HOST:SOURCE` restricts the search to one host.
        """
        state = self._seen.state
        ends = {member.host: member.log.last for member in state.members}
        # In a running cluster, the members' logs differ only because they were read at different times, which must not
        # affect the plan.
        for cluster in () if wanted.rolls_forward else serving_clusters(state.members):
            ends |= dict.fromkeys((member.host for member in cluster), max(member.log.last for member in cluster))
        members = sorted(
            self._seen.having(Role.MEMBER), key=lambda one: (not state.is_empty(one), ends[one.host]), reverse=True
        )
        places = [member.host for member in (*members, *self._seen.having(Role.NEW))]
        for name in places:
            if wanted.text.startswith(f"{name}:") and not wanted.text.startswith(f"{name}://"):
                return [name], replace(wanted, text=wanted.text.removeprefix(f"{name}:"))
        return places, wanted

    # Join plans and bootstrap plans

    def _plan_named(self, places: Sequence[str], wanted: SourceOptions) -> ClusterPlan:
        """Plan a recovery from a source that the operator specified.

        If the source is a member's data directory and a running cluster already has that data, there is nothing to
        restore. The other hosts then join that cluster.
        """
        state = self._seen.state
        own = state.data_of(state.member_on(places[0]))
        if own is not None and own.options == replace(wanted, text=wanted.text.rstrip("/"), rolls_forward=True):
            verdict = table.decide(state, table.Request(source=own, gone=self._gone))
            if isinstance(verdict, verdicts.Join):
                return self._plan_joins(verdict)
            if not isinstance(verdict, verdicts.Bootstrap):
                raise self._refusal(verdict, is_named=True)
            wanted = own.options if state.member_on(own.host).serves else wanted
        return self._plan_bootstrap(places, wanted, is_named=True)

    def _plan_joins(self, verdict: verdicts.Join) -> ClusterPlan:
        """Plan a recovery in which the cluster keeps running and the other hosts join it."""
        state, joining = self._seen.state, verdict.joining
        kept = next(member for member in verdict.kept if member.is_examined)
        # etcd refuses to add a member while a voting member is down, so the old members must be removed first. The
        # first host to join removes its own old member, and the plan removes the others.
        first = joining[0].peer_urls if joining else ()
        absent = [member.name for member in verdict.kept if not member.is_examined]
        if absent and needs_tunnel(kept.url, first):
            raise errors.MembersUnaccounted(
                f"adding a member requires access to all existing members, but etcd on {', '.join(absent)} accepts "
                "only local client connections",
                next_step="add all of the cluster's hosts to --hosts",
            )
        leaving = [entry for entry in kept.lists if any(is_entry_of(entry, one) for one in (*joining, *verdict.gone))]
        plan = replace(
            self._plan_of({member.host: Action.JOIN for member in joining}),
            join_url=kept.url,
            join_id=hex_id(MemberId(kept.id)),
            removed=tuple(
                RemovedMember(name=name_of(entry), id=hex_id(entry.id))
                for entry in leaving
                if set(entry.peer_urls).isdisjoint(first)
            ),
            has_open_break=has_open_break(state, verdict.kept),
            situation=description.describe(verdict),
        )
        plan = self._guarded(plan, state, joining, verdict.kept)
        return self._preview_others(plan, kept.host, BEST_SOURCE)

    def _plan_bootstrap(self, places: Sequence[str], wanted: SourceOptions, *, is_named: bool) -> ClusterPlan:
        """Plan the creation of a new cluster from the requested recovery source. `_find_founder` selects the host that
        creates it from the hosts in `places`.
        """
        founder, (preview, exact, has_own_log, keys, _, _) = self._find_founder_with_keys(places, wanted)
        self.keys = {name: planned for name, planned in keys.items() if planned.text}
        chosen = _source_of(preview, self._seen.state, founder, has_own_log=has_own_log)
        state = replace(self._seen.state, sources=(*self._seen.state.sources, chosen))
        verdict = table.decide(state, table.Request(source=chosen, is_named=is_named, gone=self._gone))
        if not isinstance(verdict, verdicts.Bootstrap):
            raise self._refusals.of_verdict(verdict, self._seen, is_named=is_named)
        source = PlannedSource(
            options=wanted if preview.adopts_log and not wanted.at else exact,
            row=preview.sources[0],
            revision=preview.revision_before,
            is_complete=not preview.why_incomplete,
            why_incomplete=preview.why_incomplete if preview.adopts_log else "",
            elsewhere=self._seen.seen_from(founder),
            needs_secrets=founder in self._with_secrets,
            missing_keys=preview.missing_keys,
            age=preview.source_age,
        )
        members = tuple(self._seen.having(Role.MEMBER, Role.NEW))
        actions = {member.host: Action.JOIN for member in members}
        actions |= {member.host: Action.RESTART_API_SERVER for member in self._seen.having(Role.API_SERVER)}
        plan = replace(
            self._plan_of({**actions, founder: Action.BOOTSTRAP}),
            source=source,
            keeps_served_data=state.member_on(founder).serves_with_others,
            **notice_fields((*self._pki.omissions, *notices_of_hosts(keys), *self._notices(preview, founder))),
            unreadable=(*preview.unreadable, *unreadable_on_hosts(keys)),
            situation=_situation(members, is_named=is_named, is_reinstalled=preview.is_reinstalled),
            pki=self._pki.action,
            pki_doubt=self._pki.doubt,
            omissions=self._pki.omissions,
            is_reinstalled=preview.is_reinstalled,
        )
        # If the cluster is unused and its CA differs from the backup's, Kubernetes was reinstalled after the backup.
        # Its members can then be replaced without confirmation, even if no host has recorded a data loss.
        in_use = tuple(member for member in members if not (preview.is_reinstalled and state.is_unused(member)))
        plan = self._guarded(plan, state, in_use, ())
        if verdict.newer is not None:
            notice = (
                f"the WAL of {verdict.newer.name} contains later writes; omit --from to let backstay try to keep them"
            )
            names = tuple(dict.fromkeys((*plan.replaces_serving, verdict.newer.name)))
            plan = replace(plan, replaces_serving=names, notices=(notice, *plan.notices))
        return self._preview_others(plan, founder, source.options)

    def _guarded(self, plan: ClusterPlan, state: ClusterState, replaced: Members, kept: Members) -> ClusterPlan:
        """Run the preflight checks for `plan`, and add the members that may be replaced only after the operator has
        confirmed the data loss. Raises `StartPrevented` if a preflight check fails.
        """
        settings = {name: host.settings for name, host in self._seen.hosts.items()}
        for name, host in self._pki.restored.items():
            if (after := host.peer_settings) is not None:
                settings[name] = replace(after, urls=settings[name].urls)
        first = [settings[part.host] for part in plan.doing(Action.BOOTSTRAP, Action.KEEP) if part.member]
        obstacles = find_obstacles(first, [settings[part.host] for part in plan.doing(Action.JOIN)], self._clock.now())
        obstacles = obstacles or self._blocked_connections(plan)
        return replace(
            plan,
            replaces_serving=tuple(member.name for member in members_to_confirm(state, replaced, kept)),
            notices=(*plan.notices, *refuse_unreachable(obstacles, skip=self._request.skip_preflight)),
        )

    def _blocked_connections(self, plan: ClusterPlan) -> list[Obstacle]:
        parts = {part.host: part for part in plan.hosts}
        urls = {name: host.member.url for name, host in self._seen.hosts.items()}
        return blocked_connections(self._hosts, parts, urls, self._request.data_dir)

    def _plan_of(self, actions: Mapping[str, Action]) -> ClusterPlan:
        rows = (
            PlannedHost(
                host=name,
                member=host.member.name if host.role is not Role.API_SERVER else "",
                state=str(host),
                action=actions.get(name, Action.KEEP),
                peer_urls=host.member.peer_urls,
                is_new=host.role is Role.NEW,
            )
            for name, host in self._seen.hosts.items()
        )
        request = self._request
        return ClusterPlan(
            id=self._id,
            hosts=tuple(rows),
            gone=self._gone,
            data_dir=request.data_dir,
            skip_hash_check=request.skip_hash_check,
            keeps_leases=request.keeps_leases,
        )

    def _notices(self, preview: RecoverPlan, founder: str) -> tuple[str, ...]:
        notices = notices_of(preview, prefix=f"{founder}: ")
        notices = [notice for notice in notices if notice.removeprefix(f"{founder}: ") not in preview.omissions]
        has_api_server = preview.api_server_port is not None or self._seen.having(Role.API_SERVER)
        if preview.is_of_kubernetes and self._hosts.statefulset:
            notices.append("first stop the API servers that use this etcd, and restart them afterwards")
        elif preview.is_of_kubernetes and not has_api_server:
            notices.append(
                "no API server runs on these hosts: if Kubernetes uses this etcd, add its control-plane hosts to --hosts"
            )
        return tuple(notices)

    # Previews

    def _find_founder_with_keys(self, places: Sequence[str], wanted: SourceOptions) -> tuple[str, Preview]:
        """Select the host that will bootstrap the new cluster, and plan which encryption keys each API server needs.

        A missing encryption key may be stored in an encrypted backup. If a key is missing, the planning is therefore
        repeated with the operator's secrets available to that host.
        """
        installed = [member.host for member in self._seen.having(Role.MEMBER, Role.API_SERVER)]
        self._api_servers = keys_of_hosts(self._hosts, self._request, installed)
        founder, preview = self._find_founder(places, wanted)
        decider = PkiDecider(
            hosts=self._hosts,
            request=self._request,
            state=self._seen.state,
            installed=installed,
            founder=founder,
            preview=preview,
        )
        self._pki = decider.decide(self._ask_pki)
        restored = {name: host.encryption for name, host in self._pki.restored.items() if host.encryption is not None}
        if not restored.items() <= self._api_servers.items():
            self._api_servers |= restored
            preview = self._preview(self._hosts[founder], wanted)
        lacks_keys = any(keys.unreadable for keys in preview.keys.values())
        if lacks_keys and self._request.has_secrets and founder not in self._with_secrets:
            self._with_secrets.add(founder)
            preview = self._preview(self._hosts[founder], wanted)
        return founder, preview

    def _find_founder(self, places: Sequence[str], wanted: SourceOptions) -> tuple[str, Preview]:
        """Select the host that will bootstrap the recovered cluster. If the hosts found different backups, choose the
        host with the newest one.

        The hosts first try to read the source on their own. The operator's secrets are sent only if they all fail.
        """
        answers = self._hosts.attempt(partial(self._preview, wanted=wanted), places)
        previews = {name: answer for name, answer in answers.items() if not isinstance(answer, BackstayError)}
        plans = {name: preview.plan for name, preview in previews.items()}
        if len({plan.revision_before for plan in plans.values() if plan.sources[0].kind == Kind.FILE.value}) > 1:
            lines = [f"{plan.source} on {name}: revision {plan.revision_before}" for name, plan in plans.items()]
            raise source_unclear(lines, [self._refusals.command(wanted.on(name)) for name in previews])
        if previews:  # Each host may have its own repositories, so compare the backups that they found.
            is_backup = not any(plan.adopts_log for plan in plans.values())
            return max(previews.items(), key=lambda found: found[1].plan.sources[0].time if is_backup else "")
        name, problem = self._most_specific(
            {name: one for name, one in answers.items() if isinstance(one, BackstayError)}
        )
        needs_secrets = isinstance(problem, LOCKED) or problem.kind.side is errors.Side.STORAGE or "://" in wanted.text
        if not (needs_secrets and self._request.has_secrets) or name in self._with_secrets:
            raise problem
        self._with_secrets.add(name)
        return name, self._preview(self._hosts[name], wanted)

    def _most_specific(self, problems: Mapping[str, BackstayError]) -> tuple[str, BackstayError]:
        """Return the most informative error and the host that reported it. Errors from hosts that have the recovery
        source and can decrypt it are preferred.
        """
        present = {name: problem for name, problem in problems.items() if not isinstance(problem, _ABSENT)}
        readable = {name: problem for name, problem in present.items() if not isinstance(problem, LOCKED)}
        name, problem = next(iter((readable or present or problems).items()))
        if not present and self._hosts.statefulset:
            problem.next_step = advice(
                "specify a bucket or a snapshot file on this machine; `backstay restore REPO --to FILE` creates such a file"
            )
        elif not present:
            problem.next_step = (
                "with --hosts, --from must be an absolute path on one of the hosts: copy the backup there"
            )
        return name, problem

    def _preview(self, host: RemoteHost, wanted: SourceOptions) -> Preview:
        lines = tuple(
            other.line for name, other in self._seen.hosts.items() if name != host.name and other.line is not None
        )
        elsewhere, accounted_for = self._seen.seen_from(host.name), self._plan_of({}).accounted_for
        request, selection = self._request_for(host.name), self._refusals.selection
        return host.call(
            preview_bootstrap,
            request,
            wanted,
            elsewhere,
            lines,
            accounted_for,
            self._seen.hosts[host.name].member,
            selection,
            self._api_servers,
        )

    def _preview_others(self, plan: ClusterPlan, first: str, source: SourceOptions) -> ClusterPlan:
        """Return `plan` with the warnings from the other hosts that will be stopped. Raises an error if one of them
        would be unable to restart.
        """
        others = {host.host: host for host in plan.doing(Action.JOIN, Action.RESTART_API_SERVER)}
        has_new = any(host.is_new for host in others.values())
        files = self._hosts[first].call(read_files, self._request_for(first), source) if has_new else ()
        url = plan.join_url if len(others) == 1 and not plan.removed else ""
        if url and needs_tunnel(url, next(iter(others.values())).peer_urls):
            url = ""  # Skip querying the cluster in the preview. The join runs its own query before it stops anything.

        serving = keys_of_hosts(self._hosts, self._request, (host.host for host in plan.doing(Action.KEEP)))

        def preview(host: RemoteHost) -> HostPreview:
            new_files = files if others[host.name].is_new else ()
            return host.call(preview_host, self._request.public, new_files, url, plan.join_id, serving)

        previews = self._hosts.run(preview, others).items()
        warnings = once_for_hosts({name: found.warnings for name, found in previews})
        unreadable = (f"{name}: {line}" for name, found in previews for line in found.unreadable)
        return replace(plan, notices=(*plan.notices, *warnings), unreadable=(*plan.unreadable, *unreadable))

    def _request_for(self, name: str) -> Request:
        return self._request if name in self._with_secrets else self._request.public


def _situation(members: Members, *, is_named: bool, is_reinstalled: bool) -> str:
    if is_reinstalled:
        return "the control plane was reinstalled, and its etcd created a new cluster"
    if not (serving := description.names_of(tuple(member for member in members if member.serves))):
        return "no etcd member is serving requests"
    if is_named:
        return f"etcd is available on {serving}, and this recovery will replace its data"
    return f"etcd is available on {serving}, but the complete data is not present on a majority of the members"


def _holders_text(state: ClusterState, source: Source) -> str:
    """Return a suffix for the description of `source`, listing the members that have its data. This prevents the
    operator from mistaking a single member for a majority.
    """
    holders = members_with(state, source)
    serving = description.names_of(tuple(member for member in holders if member.serves))
    stopped = description.names_of(
        tuple(member for member in holders if not member.serves and member.host != source.host)
    )
    return (f", currently served by {serving}" if serving else "") + (f", also on {stopped}" if stopped else "")


def _locked_in(verdict: Verdict) -> list[Source]:
    """Return the recovery sources that could not be decrypted and whose contents might change the diagnosis."""
    match verdict:
        case verdicts.NeedsKey(locked):
            return [locked]
        case verdicts.Choose(sources=sources) | verdicts.Healthy(unread=sources):
            return [source for source in sources if source.state is None]
    return []


def _source_of(preview: RecoverPlan, state: ClusterState, founder: str, *, has_own_log: bool) -> Source:
    """Return a `Source` that describes the data from which the new cluster will be created.

    It is never marked as a member's current data, because that could wrongly suggest that the existing cluster can keep
    running.
    """
    member: MemberState = state.member_on(founder)
    own = state.data_of(member)
    is_known = has_own_log and own is not None and own.fingerprint.revision == preview.revision_before
    return Source(
        host=founder,
        name=preview.source,
        state=own.state
        if own is not None and is_known
        else KnownState(fingerprint=Fingerprint(revision=preview.revision_before)),
        members=(*member.lists, *(Member(MemberId(0), (other.url,), other.name) for other in preview.addresses)),
        log=member.log if has_own_log else None,
    )


def _as_member_names(names: Sequence[str], members: Sequence[Member]) -> tuple[str, ...]:
    """Replace each address in `names` with the name of the member at that address, unless several members share it."""

    def member_at(name: str) -> str:
        host = name.rpartition("@")[2]
        found = {
            name_of(one) for one in members if host in (one.name, *(urlsplit(url).hostname for url in one.peer_urls))
        }
        return found.pop() if len(found) == 1 else name

    return tuple(dict.fromkeys(map(member_at, names)))
