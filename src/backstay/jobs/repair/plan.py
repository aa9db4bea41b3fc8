"""Plans the repair of a repository that may be too corrupt to open, using all the information that this host has about it."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace

from backstay import errors
from backstay.backups.create.host_state import StateOfCopy, WriterState
from backstay.backups.repair.documents import ROOT_DOCUMENTS, overlay_documents, repository_id
from backstay.backups.repair.plan import RepairPlan, plan_repair
from backstay.backups.repair.transfer import Transfer, find_transfers
from backstay.blobs.interface import BlobStore, older_versions_of
from backstay.blobs.wrappers.overlay import OverlayStore
from backstay.config.model import Form
from backstay.crypto.key_services import KeyServices
from backstay.crypto.key_slots import recipient_id
from backstay.repository.lineage.catalogue import BROKEN, readable_facts
from backstay.repository.notes.write_offs import written_off
from backstay.repository.points.damage import lost_points
from backstay.repository.repository import Repository, open_repository
from backstay.repository.retention import holds
from backstay.resolve.hints import explain_location
from backstay.resolve.repositories import (
    Access,
    asked_identities,
    explain_loss,
    opened_repository,
    opened_store,
    state_at,
    state_of,
)
from backstay.telemetry import Progress, Reporter


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedRepair:
    """A repair plan, with the sources of the replacement files already open. `repository` is a read-only view of the
    repository as if those files had already been replaced.
    """

    repository: Repository
    plan: RepairPlan
    transfers: tuple[Transfer, ...]
    is_copy: bool
    """Whether the repository is a replica created by `backstay copy` that has not been promoted. Nothing may be
    committed to such a replica.
    """
    hides_versions: bool
    """Whether the storage may contain older file versions that cannot be listed."""


@contextmanager
def planned_repair(
    location: str, copy_locations: Sequence[str], access: Access, reporter: Reporter, progress: Progress
) -> Iterator[PlannedRepair]:
    """Yield the repair plan. Raises `CopyDiverged` if a specified replica belongs to another repository, or any error
    from opening and planning.
    """
    with ExitStack() as stack:
        view = OverlayStore(stack.enter_context(opened_store(location, access)))
        copies = [stack.enter_context(opened_store(copy, access, read_only=True)) for copy in copy_locations]
        versions = older_versions_of(view)
        try:
            repository = _open_with_replacements(view, copies, versions or (), access, access.services(location))
        except errors.BackstayError as problem:
            explain_location(problem, location, may_be_new=False)
            explain_loss(problem, location, view, access)
            raise
        state = state_of(access, repository)
        state.require_same_trust(repository)
        state.lend_epochs(repository)
        plan = plan_repair(
            repository,
            view,
            copies=copies,
            versions=versions or (),
            seen={lineage: (sequence, sha256) for lineage, sequence, sha256 in state.seen_manifests()},
            recipients={recipient_id(identity.public) for identity in access.identities()},
            progress=progress,
        )
        is_copy = is_only_copy(state, access)
        transfers = () if is_copy else _transfers(repository, plan, access, reporter, stack)
        yield PlannedRepair(
            repository=repository, plan=plan, transfers=transfers, is_copy=is_copy, hides_versions=versions is None
        )


def is_only_copy(state: WriterState, access: Access) -> bool:
    """Check whether the repository that `state` describes is only a replica. This is the case if it was created as a
    copy, no backup has been written to it directly and no cluster in backstay.toml uses it.
    """
    is_in_use = access.named is not None and access.named.configuration.clusters_of(access.named.entry.name)
    return isinstance(state, StateOfCopy) and not state.has_backups and not is_in_use


def _open_with_replacements(
    view: OverlayStore,
    copies: Sequence[BlobStore],
    versions: Sequence[BlobStore],
    access: Access,
    services: KeyServices,
) -> Repository:
    if (own_id := next(filter(None, map(repository_id, (view, *versions))), None)) is not None:
        for copy in copies:
            if repository_id(copy) != own_id:
                raise errors.CopyDiverged(
                    "this location does not contain a copy of the corrupt repository",
                    where=copy.location,
                    next_step="use --copy only for an exact copy of this repository. You do not need to specify the "
                    "other repositories in backstay.toml, because backstay uses them automatically",
                )
        state = state_at(access, own_id, view.location)
        on_host = state.root_documents()
        overlay_documents(view, [*filter(None, [on_host]), *versions, *copies], (*ROOT_DOCUMENTS, holds.PREFIX), own_id)
        if not is_only_copy(state, access):  # A promoted replica may be missing the latest trust documents.
            overlay_documents(view, [*filter(None, [state.original.root_documents()])], ROOT_DOCUMENTS, own_id)
    identities = access.identities()
    try:
        repository = open_repository(view, identities, services=services)
    except (errors.ObjectMissing, *BROKEN) as problem:
        problem.next_step = (
            "run the command on a backup host, or specify a copy of the repository with --copy LOCATION. If neither "
            "has the file, restore the data that you need by passing the recovery kit to --identity, and then create "
            "a new repository"
        )
        raise
    return open_repository(view, (*identities, *asked_identities(access, repository)), services=services)


def _transfers(
    repository: Repository, plan: RepairPlan, access: Access, reporter: Reporter, stack: ExitStack
) -> tuple[Transfer, ...]:
    """Return the lost backups that can be copied from other repositories in backstay.toml, oldest first. A backup may
    be listed once for each repository that has it.
    """
    named = access.named
    lost = lost_points(repository, plan.catalogue.expired)
    earlier = [point for point in plan.catalogue.expired if point.id in lost]
    gaps = written_off(repository).manifests
    if named is None or not (plan.write_off or plan.faded_extras or gaps or earlier):
        return ()
    clusters = named.configuration.clusters_of(named.entry.name)
    transfers: list[Transfer] = []
    for entry in dict.fromkeys(entry for cluster in clusters for entry in cluster.repositories):
        if entry == named.entry or entry.form is not Form.REPOSITORY:
            continue
        own_access = replace(access, named=replace(named, entry=entry))
        try:
            source = stack.enter_context(opened_repository(entry.location, own_access, reporter, read_only=True))
            state_of(access, source).lend_epochs(source)
            offered = find_transfers(plan, earlier, gaps, entry.name, source)
            offered = [own for own in offered if any(own.point.cluster == cluster.name for cluster in clusters)]
            readable = [transfer for transfer in offered if readable_facts(source, transfer.point) is not None]
        except errors.BackstayError as problem:
            reporter.warn(f"{entry.name} may contain the lost backups but cannot be read: {problem}")
            continue
        if len(readable) < len(offered):
            reporter.warn(
                f"{entry.name} contains copies of lost backups, but the specified keys cannot decrypt them; add "
                "--identity FILE to recover them"
            )
        transfers += readable
    return tuple(sorted(transfers, key=lambda transfer: transfer.point.time))
