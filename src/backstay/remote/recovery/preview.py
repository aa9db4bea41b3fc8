"""Runs on a host before anything is stopped: makes the plan of its part, so that each refusal comes first. Changes nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backup.companions.collect import collect
from backstay.backup.companions.places import layout_of
from backstay.cluster.etcd_search import find_etcd_on
from backstay.errors.suggest import options
from backstay.host.discovery import HostFiles, InstallationKind
from backstay.recover import JoinOptions, RecoverOptions, RecoverPlan, gather_facts, gather_join, make_plan, plan_join
from backstay.recover.bootstrap.facts import RecoverFacts
from backstay.recover.bootstrap.old_cluster import name_of
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import Vote, missing_votes
from backstay.recover.host import new_host
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.sources.choice import OtherHostSources
from backstay.recover.sources.source_options import SourceOptions
from backstay.recover.standby import later_than
from backstay.remote.recovery.api_servers import ApiServerHost, find_api_components
from backstay.remote.recovery.request import Request, ThisHost
from backstay.remote.session import Session
from backstay.repository.points.companions import CompanionFile


class Preview(NamedTuple):
    """The plan of the first host, and the options that choose exactly its source."""

    plan: RecoverPlan
    source: SourceOptions


def preview_bootstrap(
    session: Session,
    request: Request,
    source: SourceOptions,
    elsewhere: OtherHostSources,
    seen: tuple[Survivor, ...],
    accounted_for: tuple[str, ...],
) -> Preview:
    """The plan as it will be when the hosts in `seen` have stopped. Raises as `recover` does on one host."""
    with planned_bootstrap(session, request, source, elsewhere, seen, is_preview=True) as (facts, plan):
        refuse_missing_members(facts, accounted_for)
        return Preview(plan, facts.choice.options)


def preview_host(
    session: Session, request: Request, files: tuple[CompanionFile, ...], url: str, founder: str
) -> tuple[str, ...]:
    """Raise an error unless this host can start again, and can join the cluster at `url`, if that is given. Returns warnings."""
    here = ThisHost(session, request)
    if external_etcd(here.discovery) is not None:
        if not request.skip_preflight:
            ApiServerHost(session, find_api_components(session.host, here.discovery), "").require_restartable()
        return ()
    with here.chooser() as chooser:
        staged = chooser.stage(files or None)
        if url:
            joining = join_options(here, request, url, founder, staged)
            facts = gather_join(joining, session.host, session.clock, here.progress, here.stopped)
            return plan_join(facts, session.clock.now(), session.host.root).notices
        found = here.facts(shall_start=True, new_files=staged)
        return (*found.warnings, *(new_host.notices(staged, found.etcd, session.clock.now()) if staged else ()))


def read_files(session: Session, request: Request, source: SourceOptions) -> tuple[CompanionFile, ...]:
    """The certificates and manifests for new hosts: those of this host, or those in `source` if this host is new too."""
    here = ThisHost(session, request)
    if layout := layout_of(HostFiles(session.host.root), here.discovery):
        return collect(session.host.root, [layout], ())[0].files
    with here.chooser(source) as chooser:
        return tuple(chooser.saved_files() or ())


def join_options(
    here: ThisHost, request: Request, url: str, founder: str, staged: new_host.FilesOfNewHost | None
) -> JoinOptions:
    """As `recover --join URL --founder ID` has them."""
    return JoinOptions(
        url=url,
        founder=founder,
        data_dir=request.data_dir,
        skip_preflight=request.skip_preflight,
        credentials=here.credentials,
        new_files=staged,
    )


@contextmanager
def planned_bootstrap(
    session: Session,
    request: Request,
    source: SourceOptions,
    elsewhere: OtherHostSources,
    seen: tuple[Survivor, ...],
    *,
    is_preview: bool,
) -> Iterator[tuple[RecoverFacts, RecoverPlan]]:
    """The fetched source lasts as long as the `with` block."""
    here, host = ThisHost(session, request), session.host
    began = later_than(seen, here.recovery.moment())
    asked = RecoverOptions(
        snapshot=Path(source.text),
        data_dir=request.data_dir,
        program=find_etcd_on(host, None, session.environment.get("PATH", "")),
        skip_hash_check=request.skip_hash_check,
        seen=seen,
        skip_preflight=request.skip_preflight,
        credentials=here.credentials,
        is_stopped_first=is_preview,
    )
    with here.chooser(source, elsewhere) as chooser:
        chosen = chooser.for_host(asked, here.stopped)
        facts = gather_facts(chosen, host, session.clock, here.progress, here.stopped)
        yield facts, make_plan(facts, chosen, began, host.root)


def refuse_missing_members(facts: RecoverFacts, accounted_for: Collection[str]) -> None:
    """Raise an error if members on other hosts run, or could continue the old cluster. Each host in `seen` counts as a vote."""
    is_pod = facts.etcd.kind is InstallationKind.STATEFULSET
    include = "scale the StatefulSet up to all its members" if is_pod else "add their hosts to --hosts"
    if facts.running:
        raise errors.MEMBERS_RUNNING.error(
            f"members of the old cluster still run: {', '.join(name_of(running.member) for running in facts.running)}",
            next_step=include,
        )
    voter = facts.voter
    now = max(facts.now, voter.voted_at + 1)
    members = [voter.name, *(name_of(member) for member in facts.old.others if not member.is_unstarted_learner)]
    votes = [Vote(host=other.name, founder=voter.name, at=now) for other in facts.seen]
    missing = missing_votes(voter, members, votes, accounted_for, now)
    if voter.founder and voter.founder not in accounted_for:
        missing = (voter.founder,)
    if missing:
        raise errors.MEMBERS_UNACCOUNTED.error(
            f"cannot create a new cluster, because etcd on {', '.join(missing)} could start again and continue the old cluster",
            next_step=f"{include}; or, if they are lost for good, add{options('--gone', missing)}",
        )
