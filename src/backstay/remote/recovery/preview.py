"""Plans a host's part of the recovery before anything is stopped, so that errors are detected early. These functions
run on the remote host and are read-only.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.companions.collect import collect
from backstay.backups.companions.host_keys import HostKeys
from backstay.backups.companions.places import layout_of
from backstay.errors.suggest import OWN, Command, options, suggest
from backstay.host.discovery import HostFiles, InstallationKind
from backstay.recover import JoinOptions, RecoverOptions, RecoverPlan
from backstay.recover.bootstrap.facts import RecoverFacts
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import Vote, missing_votes
from backstay.recover.host import new_host
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.encryption_keys import KeyPlan, beside_peers
from backstay.recover.host.facts import find_api_components
from backstay.recover.host.lockout import Lockout, PkiWish
from backstay.recover.sources.choice import OtherHostSources
from backstay.remote.recovery.api_servers import ApiServerHost
from backstay.remote.recovery.request import Request, source_request, this_host
from backstay.remote.session import Session
from backstay.repository.points.companions import CompanionFile
from backstay.text.notices import warnings_of
from backstay.verdict.membership import name_of
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import MemberState


class Preview(NamedTuple):
    """The recovery plan of the host that will start the new cluster, and the options that select exactly the same
    recovery source.

    `has_own_log` is true if the source includes the WAL of that host's member. The host has to determine this itself,
    because the paths in the plan are local to it.
    """

    plan: RecoverPlan
    source: SourceOptions
    has_own_log: bool
    keys: Mapping[str, KeyPlan]
    lockout: Lockout
    saved_names: tuple[str, ...]
    """The names of the members in the source."""


class HostPreview(NamedTuple):
    """The warnings to show the operator about a host other than the founding host."""

    warnings: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()


def preview_bootstrap(
    session: Session,
    request: Request,
    source: SourceOptions,
    elsewhere: OtherHostSources,
    seen: tuple[Survivor, ...],
    accounted_for: tuple[str, ...],
    member: MemberState,
    selection: str,
    api_servers: Mapping[str, HostKeys],
) -> Preview:
    """Preview this host's recovery plan, assuming that the other hosts (`seen`) have already stopped. Raises the same
    errors as a single-host `recover`.

    Any commands suggested to the operator refer to this host as `member.host` and include the command-line options in
    `selection`, which identify the cluster.
    """

    def command_for(choice: SourceOptions) -> Command:
        return suggest(OWN, "backstay recover {} {}", Command(selection), choice.on(member.host))

    here = this_host(session, request)
    asked = replace(bootstrap_options(request, source, seen, is_preview=True), accounted_for=accounted_for)
    wanted = replace(
        source_request(here, source, elsewhere),
        command_for=command_for,
        api_servers=api_servers,
        keeps_served_data=member.serves_with_others,
    )
    with here.plan_bootstrap(wanted, asked) as planned:
        refuse_missing_members(planned.facts, accounted_for)
        plan = planned.plan
        keys = {host: planned.options.keys[host] for host in api_servers}
        return Preview(
            plan=plan,
            source=planned.facts.choice.options,
            has_own_log=plan.local.reads_log_of(plan.own),
            keys=keys,
            lockout=planned.options.lockout,
            saved_names=tuple(member.name for member in planned.facts.source.members),
        )


def preview_host(
    session: Session,
    request: Request,
    files: tuple[CompanionFile, ...],
    url: str,
    founder: str,
    serving: Mapping[str, HostKeys],
) -> HostPreview:
    """Check that this host can restart and, if `url` is given, join the cluster at that URL. Raises an error if it
    cannot.

    `serving` contains the encryption keys of the API servers that keep running.
    """
    here = this_host(session, request)
    if external_etcd(discovery := here.discover()) is not None:
        if not request.skip_preflight:
            ApiServerHost(session, find_api_components(session.host, discovery), "").require_restartable()
        return HostPreview()
    if url:
        wanted = replace(source_request(here), api_servers=serving)
        with here.plan_join(wanted, JoinOptions(url, founder, is_guarded=False), files) as (plan, _):
            return HostPreview(tuple(warnings_of(plan)), plan.unreadable)
    with here.chooser(source_request(here)) as chooser:
        staged = chooser.stage(files or None)
        found = here.facts(shall_start=True, new_files=staged)
        if staged is not None:  # A new host receives its encryption keys from the founding host.
            return HostPreview((*found.warnings, *new_host.notices(staged, found.etcd, session.clock.now())))
    keys = KeyPlan()
    if serving and (own := here.api_server_keys()):
        keys = beside_peers(keys, own, (peer.text for peer in serving.values()))
    return HostPreview((*found.warnings, *keys.notices), keys.unreadable)


def read_files(session: Session, request: Request, source: SourceOptions) -> tuple[CompanionFile, ...]:
    """Return the certificates and manifests to install on new hosts. They are copied from this host or, if this host is
    new too, from the recovery source.
    """
    here = this_host(session, request)
    if layout := layout_of(HostFiles(session.host.root), here.discover()):
        return collect(session.host.root, [layout], ())[0].files
    with here.chooser(source_request(here, source)) as chooser:
        return tuple(chooser.saved_files() or ())


def bootstrap_options(
    request: Request, source: SourceOptions, seen: tuple[Survivor, ...], *, is_preview: bool
) -> RecoverOptions:
    """Return the options for creating the new cluster on this host. They are similar to running
    `recover --from SOURCE --seen LINE`, where each LINE summarises another host's data.
    """
    return RecoverOptions(
        Path(source.text),
        skip_hash_check=request.skip_hash_check,
        seen=seen,
        is_stopped_first=is_preview,
        keeps_leases=request.keeps_leases,
        # Leave the certificates alone here. The multi-host planner chooses the CAs for all hosts, and the recovery
        # driver installs the files.
        pki=PkiWish.KEEP,
    )


def refuse_missing_members(facts: RecoverFacts, accounted_for: Collection[str]) -> None:
    """Raise an error if members on other hosts are running or could restart and bring the old cluster back. The hosts
    in `facts.seen` are assumed to have agreed to stay stopped while this host creates the new cluster.
    """
    is_pod = facts.etcd.kind is InstallationKind.STATEFULSET
    include = "scale the StatefulSet up to include all members" if is_pod else "add their hosts to --hosts"
    if facts.running:
        raise errors.MembersRunning(
            f"members of the old cluster are still running: {', '.join(member.name for member in facts.running)}",
            next_step=include,
        )
    voter = facts.voter
    now = max(facts.now, voter.voted_at + 1)
    members = [voter.name, *(name_of(member) for member in facts.old.others if not member.is_unstarted_learner)]
    votes = [Vote(host=other.name, founder=voter.name, at=now) for other in facts.seen]
    missing = missing_votes(voter, members, votes, {*accounted_for, *facts.old.names_at(accounted_for)}, now)
    if voter.founder and voter.founder not in accounted_for:
        missing = (voter.founder,)
    if missing:
        raise errors.MembersUnaccounted(
            f"cannot create a new cluster because etcd on {', '.join(missing)} could restart and bring the old cluster back",
            next_step=f"{include}, or, if they are permanently lost, add{options('--gone', missing)}",
        )
