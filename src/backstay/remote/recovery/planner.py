"""Makes the plan for all hosts: the least that helps. Changes nothing.

If the cluster that serves has the best data, the other hosts join it. Otherwise all hosts stop, and the host with the best data
creates a new cluster.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from urllib.parse import urlsplit

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, advice, on_host, options, suggest
from backstay.recover.bootstrap.old_cluster import name_of
from backstay.recover.sources.candidate import Kind
from backstay.recover.sources.choice import Ask, source_unclear
from backstay.recover.sources.reader import LOCKED
from backstay.recover.sources.source_options import SourceOptions
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.choice import ClusterSources, HostSource, Inventory, describe
from backstay.remote.recovery.inspection import HostState, Role, inspect_host, is_serving, list_sources
from backstay.remote.recovery.plan import BEST_SOURCE, Action, ClusterPlan, PlannedHost, PlannedSource, RemovedMember
from backstay.remote.recovery.preview import Preview, preview_bootstrap, preview_host, read_files
from backstay.remote.recovery.request import Request
from backstay.remote.ssh import RemoteHost
from backstay.text.values import hex_id


class Planner:
    """Examines all hosts when it is created. Raises the errors of the hosts, `HOSTS_DIFFER` and `USAGE`."""

    def __init__(self, hosts: Hosts, request: Request, gone: tuple[str, ...], plan_id: str) -> None:
        self._hosts, self._request, self._typed_gone, self._id = hosts, request, gone, plan_id
        self._with_secrets: set[str] = set()
        self._states: Mapping[str, HostState] = hosts.run(lambda host: host.call(inspect_host, request.public))
        self._gone = self._members_among(gone)
        self._refuse_wrong_names()
        self._serving = [name for name, state in self._states.items() if state.serves]
        # The data of a serving member grows, so it is read last.
        inventories: dict[str, Inventory] = {}
        for names in ([name for name in self._having(Role.MEMBER) if name not in self._serving], self._serving):
            inventories |= hosts.run(lambda host: host.call(list_sources, request.public), names)
        self._sources = ClusterSources(inventories, self._serving)

    def plan(self, wanted: SourceOptions, ask: Ask) -> ClusterPlan:
        """Raises `CLUSTER_HEALTHY`, `SOURCE_UNCLEAR`, `SOURCE_NOT_FOUND`, `KEY_UNAVAILABLE`, and the errors of the hosts."""
        if wanted == BEST_SOURCE:
            best = self._best_source(ask)
            places, wanted = [best.host], best.offer.options
        else:
            places, wanted = self._places_of(wanted)
        own = self._sources.own.get(places[0])
        if places[0] in self._serving and own and own.offer.options == replace(wanted, rolls_forward=True):
            return self._plan_joins(places[0])
        return self._plan_bootstrap(places, wanted)

    def refuse_changes(self) -> None:
        """Raise `RECOVERY_OVERTAKEN` if a member has begun to serve while somebody was reading the plan."""
        down = [name for name in self._having(Role.MEMBER) if name not in self._serving]
        answers = self._hosts.run(lambda host: host.call(is_serving, self._request.public, 0.0), down)
        if back := [name for name, serves in answers.items() if serves]:
            raise errors.RECOVERY_OVERTAKEN.error(
                f"etcd on {', '.join(back)} serves again, so nothing was changed",
                next_step="run the same command again",
            )

    # The source

    def _best_source(self, ask: Ask) -> HostSource:
        heads = self._sources.heads(only_of_cluster=True)
        if len(heads) == 1 and self._is_served(heads[0]) and self._outside_of(heads[0].host):
            return heads[0]  # a join replaces no other source
        while missing := self._missing_key(heads := self._sources.heads()):
            self._send_secrets(*missing, heads)
        if not heads:
            problems = (
                f"{host}: {why}" for host, found in self._sources.inventories.items() for why in found.problems[:3]
            )
            raise errors.SOURCE_NOT_FOUND.error(
                "no host has usable data to recover from",
                why="\n".join(problems),
                next_step=f"name the backups: `{self._command(Command('--from REPO --identity KEYFILE'))}`",
            )
        if len(heads) == 1:
            return heads[0]
        lines = [describe(head, heads) + (", serves now" if self._is_served(head) else "") for head in heads]
        if (answer := ask(lines)) is not None:
            return heads[answer]
        raise self._unclear(lines, [head.offer.options.on(head.host) for head in heads])

    def _missing_key(self, heads: Sequence[HostSource]) -> tuple[str, str] | None:
        """A host that may have better data once it has the key, and the name of that source."""
        best = next(iter(heads), None)
        # A pod remembers no backup, so only the key can show that its cluster was emptied.
        may_check = self._hosts.statefulset is not None and self._request.has_secrets
        if best is not None and self._is_served(best) and not may_check:
            return None
        for name in self._by_log():
            if best is not None and best.is_own and self._log_end(name) <= self._log_end(best.host):
                break
            own = self._sources.own.get(name)
            has_unused_log = self._log_end(name) > (0, 0) and not (own and own.offer.is_complete)
            if has_unused_log and self._sources.inventories[name].lacks_key and name not in self._with_secrets:
                return name, "a backup with the log"
        return next(((host, locked.name) for host, locked in self._sources.unknown(best)), None)

    def _send_secrets(self, name: str, source: str, heads: Sequence[HostSource]) -> None:
        if name in self._with_secrets or not self._request.has_secrets:
            others = " or ".join(
                f"`{self._command(head.offer.options.on(head.host))}`" for head in heads if not head.offer.is_locked
            )
            raise errors.KEY_UNAVAILABLE.error(
                f"{source} on {name} may be the best source to recover from, but backstay needs a key to decrypt it",
                why="the given key does not fit" if name in self._with_secrets else "",
                next_step="add --identity with the key or the recovery kit on this machine"
                + (f"; or, to give up its data, run {others}" if others else ""),
            )
        self._with_secrets.add(name)
        inventory = self._hosts[name].call(list_sources, self._request)
        self._sources = ClusterSources({**self._sources.inventories, name: inventory}, self._serving)

    def _places_of(self, wanted: SourceOptions) -> tuple[list[str], SourceOptions]:
        """The hosts on which to look for the source, the best one first. --from HOST:SOURCE names one."""
        places = [*self._by_log(), *self._having(Role.NEW)]
        for name in places:
            if wanted.text.startswith(f"{name}:") and not wanted.text.startswith(f"{name}://"):
                return [name], replace(wanted, text=wanted.text.removeprefix(f"{name}:"))
        return places, wanted

    def _unclear(self, lines: Sequence[str], choices: Sequence[Command]) -> BackstayError:
        return source_unclear(lines, [self._command(choice) for choice in choices])

    # The two kinds of plans

    def _plan_joins(self, kept: str) -> ClusterPlan:
        cluster, joining = self._states[kept], self._outside_of(kept)
        if unfinished := [name for name, state in self._states.items() if state.is_joining]:
            resume = on_host(unfinished[0], suggest(OWN, "sudo backstay recover --resume"))
            raise errors.RECOVERY_UNFINISHED.error(
                f"the join of {unfinished[0]} is not finished",
                next_step=f"run `{self._command(Command('--resume'))}`"
                + ("" if self._hosts.statefulset else f"; or, if it was begun without --hosts, `{resume}`"),
            )
        self._refuse_strangers(kept)
        replaced = {self._states[name].name for name in joining}
        down = [member for member in cluster.members if name_of(member) in (*cluster.silent, *replaced)]
        if missing := [name_of(member) for member in down if name_of(member) not in (*replaced, *self._gone)]:
            bring_back = "scale the StatefulSet up" if self._hosts.statefulset else "add its host to --hosts"
            raise errors.MEMBERS_UNACCOUNTED.error(
                f"the cluster serves, but its member {', '.join(missing)} does not answer",
                next_step=f"{bring_back}; or, if it is lost for good, add{options('--gone', missing)}",
            )
        if not joining and not down:
            raise errors.CLUSTER_HEALTHY.error(
                "there is nothing to recover: all members serve",
                next_step="to return to other data, specify it with --from or --at",
            )
        new = {self._states[name].name for name in self._having(Role.NEW)}
        if running := [member.name for member in down if member.name in new and member.name not in cluster.silent]:
            raise errors.HOSTS_DIFFER.error(
                f"an empty host has the name {running[0]}, but that member still runs elsewhere"
            )
        first = self._states[joining[0]].peer_urls if joining else ()
        removed = [
            member for member in down if set(member.peer_urls).isdisjoint(first)
        ]  # a join removes its own old member
        assert cluster.line is not None
        plan = replace(
            self._plan_of(dict.fromkeys(joining, Action.JOIN)),
            join_url=cluster.url,
            join_id=hex_id(cluster.line.log.owner.node_id),
            removed=tuple(RemovedMember(name=name_of(member), id=hex_id(member.id)) for member in removed),
        )
        return replace(plan, notices=self._preview_others(plan, kept, BEST_SOURCE))

    def _plan_bootstrap(self, places: Sequence[str], wanted: SourceOptions) -> ClusterPlan:
        founder, (preview, exact) = self._find_founder(places, wanted)
        self._refuse_strangers(founder, [other.url for other in preview.addresses])
        source = PlannedSource(
            options=wanted if preview.adopts_log and not wanted.at else exact,
            row=preview.sources[0],
            revision=preview.revision_before,
            is_complete=not preview.why_incomplete,
            why_incomplete=preview.why_incomplete if preview.adopts_log else "",
            elsewhere=self._sources.seen_from(founder),
            needs_secrets=founder in self._with_secrets,
        )
        actions = dict.fromkeys(self._having(Role.MEMBER, Role.NEW), Action.JOIN)
        actions |= dict.fromkeys(self._having(Role.API_SERVER), Action.RESTART_API_SERVER)
        plan = replace(self._plan_of({**actions, founder: Action.BOOTSTRAP}), source=source)
        notices = [f"{founder}: {notice}" for notice in preview.notices]
        if preview.missing_keys and preview.newest_backup != preview.source:
            notices.insert(
                0, f"keys of the newest backup, {preview.newest_backup}, that the source lacks: {preview.missing_keys}"
            )
        has_api_server = preview.api_server_port is not None or self._having(Role.API_SERVER)
        if preview.is_of_kubernetes and self._hosts.statefulset:
            notices.append("stop the API servers that use this etcd first, and start them again afterwards")
        elif preview.is_of_kubernetes and not has_api_server:
            notices.append(
                "these hosts run no API server: if Kubernetes uses this etcd, add its control-plane hosts to --hosts"
            )
        return replace(plan, notices=(*notices, *self._preview_others(plan, founder, source.options)))

    def _find_founder(self, places: Sequence[str], wanted: SourceOptions) -> tuple[str, Preview]:
        """The first host that can read the source. The secrets are sent only if none can without them."""
        answers = self._hosts.attempt(partial(self._preview, wanted=wanted), places)
        previews = {name: answer for name, answer in answers.items() if not isinstance(answer, BackstayError)}
        plans = {name: preview.plan for name, preview in previews.items()}
        if len({plan.revision_before for plan in plans.values() if plan.sources[0].kind == Kind.FILE.value}) > 1:
            lines = [f"{plan.source} on {name}: revision {plan.revision_before}" for name, plan in plans.items()]
            raise self._unclear(lines, [wanted.on(name) for name in previews])
        if previews:
            return next(iter(previews.items()))
        problems = {name: answer for name, answer in answers.items() if isinstance(answer, BackstayError)}
        absent = (errors.SourceNotFound, errors.RepositoryMissing)
        name = min(problems, key=lambda name: (isinstance(problems[name], absent), isinstance(problems[name], LOCKED)))
        if isinstance(problems[name], absent) and self._hosts.statefulset:
            problems[name].next_step = advice(
                "name a bucket, or a snapshot file on this machine: `backstay restore REPO --to FILE` writes one"
            )
        elif isinstance(problems[name], absent):
            problems[
                name
            ].next_step = "with --hosts, --from names an absolute path on one of the hosts: copy the backup there"
        needs_secrets = (
            isinstance(problems[name], LOCKED)
            or problems[name].kind.side is errors.Side.STORAGE
            or "://" in wanted.text
        )
        if not (needs_secrets and self._request.has_secrets) or name in self._with_secrets:
            raise problems[name]
        self._with_secrets.add(name)
        return name, self._preview(self._hosts[name], wanted)

    def _preview(self, host: RemoteHost, wanted: SourceOptions) -> Preview:
        seen = tuple(state.line for name, state in self._states.items() if name != host.name and state.line is not None)
        accounted_for = self._plan_of({}).accounted_for
        elsewhere = self._sources.seen_from(host.name)
        return host.call(preview_bootstrap, self._request_for(host.name), wanted, elsewhere, seen, accounted_for)

    def _preview_others(self, plan: ClusterPlan, first: str, source: SourceOptions) -> tuple[str, ...]:
        """Let every host that will be stopped check that it can start again."""
        others = {host.host: host for host in plan.doing(Action.JOIN, Action.RESTART_API_SERVER)}
        has_new = any(host.is_new for host in others.values())
        files = self._hosts[first].call(read_files, self._request_for(first), source) if has_new else ()
        url = plan.join_url if len(others) == 1 and not plan.removed else ""

        def preview(host: RemoteHost) -> tuple[str, ...]:
            return host.call(
                preview_host, self._request.public, files if others[host.name].is_new else (), url, plan.join_id
            )

        return tuple(
            f"{name}: {notice}" for name, notices in self._hosts.run(preview, others).items() for notice in notices
        )

    def _plan_of(self, actions: Mapping[str, Action]) -> ClusterPlan:
        rows = (
            PlannedHost(
                host=name,
                member=state.name if state.role is not Role.API_SERVER else "",
                state=str(state),
                action=actions.get(name, Action.KEEP),
                peer_urls=state.peer_urls,
                is_new=state.role is Role.NEW,
            )
            for name, state in self._states.items()
        )
        return ClusterPlan(
            id=self._id,
            hosts=tuple(rows),
            gone=self._gone,
            replaces_serving=tuple(
                self._states[name].name for name in self._serving if name in actions and not self._is_empty(name)
            ),
            data_dir=self._request.data_dir,
            skip_hash_check=self._request.skip_hash_check,
        )

    # Mistakes in the list of hosts

    def _refuse_wrong_names(self) -> None:
        names = [self._states[name].name for name in self._having(Role.MEMBER, Role.NEW)]
        if not names:
            raise errors.NO_ETCD_FOUND.error(
                "etcd runs on none of these hosts", next_step="add the hosts of etcd to --hosts"
            )
        if twice := [name for name in names if names.count(name) > 1]:
            raise errors.HOSTS_DIFFER.error(f"two of the hosts have the name {twice[0]}")
        for name in self._having(Role.MEMBER):
            if name in self._gone or self._states[name].name in self._gone:
                raise errors.USAGE.error(f"{name} answers, so it is not gone", next_step="leave out its --gone")

    def _refuse_strangers(self, first: str, in_source: Sequence[str] = ()) -> None:
        """A mistyped name must not cost another cluster a member. Two hosts belong together if they know a common address."""
        addresses = {
            name: {*state.peer_urls, *(url for member in state.members for url in member.peer_urls)}
            for name, state in self._states.items()
        }
        ours = {*addresses[first], *in_source}
        for _ in addresses:
            ours.update(*(known for known in addresses.values() if known & ours))
        for name, state in self._states.items():
            if state.members and not self._is_empty(name) and ours.isdisjoint(addresses[name]):
                raise errors.HOSTS_DIFFER.error(
                    f"{name} belongs to another cluster",
                    why=f"its members are {', '.join(map(name_of, state.members))}",
                    next_step="correct --hosts",
                )

    # The hosts

    def _members_among(self, names: Sequence[str]) -> tuple[str, ...]:
        """`names`, with the name of a member in the place of its address, unless other members have that address too."""
        members = [member for state in self._states.values() for member in state.members]

        def member_at(name: str) -> str:
            host = name.rpartition("@")[2]
            found = {
                name_of(one)
                for one in members
                if host in (one.name, *(urlsplit(url).hostname for url in one.peer_urls))
            }
            return found.pop() if len(found) == 1 else name

        return tuple(dict.fromkeys(map(member_at, names)))

    def _having(self, *roles: Role) -> list[str]:
        return [name for name, state in self._states.items() if state.role in roles]

    def _outside_of(self, serving: str) -> list[str]:
        return [
            name
            for name in self._having(Role.MEMBER, Role.NEW)
            if self._states[name].cluster != self._states[serving].cluster
        ]

    def _by_log(self) -> list[str]:
        return sorted(
            self._having(Role.MEMBER), key=lambda name: (not self._is_empty(name), self._log_end(name)), reverse=True
        )

    def _log_end(self, name: str) -> tuple[int, int]:
        line = self._states[name].line
        return line.log.last if line is not None else (0, 0)

    def _is_empty(self, name: str) -> bool:
        return name in self._sources.own and self._sources.own[name].fingerprint.is_empty

    def _is_served(self, source: HostSource) -> bool:
        return source.is_own and source.host in self._serving

    def _request_for(self, name: str) -> Request:
        return self._request if name in self._with_secrets else self._request.public

    def _command(self, source: Command) -> Command:
        return suggest(OWN, "backstay recover {}{} {}", self._hosts.option, options("--gone", self._typed_gone), source)
