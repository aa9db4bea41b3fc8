"""The state of the clusters in one repository, without their promises."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.repository_state import copy_state_of, recent_entries, with_comparisons
from backstay.backups.agent.status import ClusterStatus, CopyStatus, judge
from backstay.backups.retention.confirmed_marks import confirmed_marks
from backstay.backups.retention.policy_check import notice, read_marked_points
from backstay.history.repository_holds import hold_findings
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.notes.verification_results import read_facts
from backstay.repository.points.damage import damaged_points
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.points.name_conflicts import name_conflicts
from backstay.repository.points.store_keys import newest_store_keys
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter


class RepositoryStatus(NamedTuple):
    """The clusters, the catalogue that they come from, and a notice about backups that will be deleted; it may be empty."""

    clusters: list[ClusterStatus]
    catalogue: Catalogue
    notice: str


def unconfigured_copy(location: str, answer: CopyState | errors.BackstayError) -> CopyStatus:
    """A repository that backstay.toml does not describe, with its state or with the error of reading it."""
    place = CopyStorage("", "", object_store=False, plain=False)
    state, failure = (None, answer) if isinstance(answer, errors.BackstayError) else (answer, None)
    return CopyStatus(name=location, form="repository", location=location, place=place, state=state, failure=failure)


def read_status(location: str, cluster: str, access: Access, reporter: Reporter) -> RepositoryStatus:
    """All clusters with backups in one repository, without their promises."""
    now = SystemClock().now()
    with opened_repository(location, access, reporter, reads_only_new=True) as repository:
        catalogue, facts = read_catalogue(repository).require_sound(), read_facts(repository)
        own_marks = state_of(access, repository).own_marks()
        told = notice(repository, catalogue, own_marks, confirmed_marks(access.state_directory))
        going = read_marked_points(repository, catalogue)
        shared = name_conflicts(repository, catalogue.points)
        names = sorted({point.cluster for point in (*catalogue.points, *going) if cluster in ("", point.cluster)})
        points = {name: [point for point in catalogue.points if point.cluster == name] for name in names}
        ends = {name: Timeline(repository, own).archive_end() for name, own in points.items()}
        store_keys = {name: newest_store_keys(repository, own) for name, own in points.items()}
        host = state_of(access, repository)
        breaks = {name: tuple(hold_findings(repository, location, name, host.deletion_after)) for name in names}
        damaged = damaged_points(repository, catalogue.points)
        remembered = {name: host.last_backups(name).read() for name in names}
        extra = extra_backups(repository, catalogue.points)
        states = {
            name: with_comparisons(
                copy_state_of(own, facts, now, extra),
                repository,
                catalogue,
                location,
                name,
                remembered[name],
                MAX_KEY_LOSS,
            )
            for name, own in points.items()
        }
        recent = {name: recent_entries(repository, name, now) for name in names}
    found = []
    for name, own in points.items():
        state = replace(
            states[name], points=len(own), name_conflict=shared.get(name, ""),
            archived=ends[name].time, archive_gap=ends[name].problem, store_keys=store_keys[name], breaks=breaks[name],
            damaged=tuple(point.id for point in damaged if point.cluster == name), recent=recent[name],
        )  # fmt: skip
        found.append(judge(name, None, [unconfigured_copy(location, state)], now))
    return RepositoryStatus(found, catalogue, told)
