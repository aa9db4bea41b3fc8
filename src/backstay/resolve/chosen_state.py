"""Select the restore point that a command, the library or the console reads from a repository.

The default is normally the newest restore point: the latest backup plus the archived changes after it. If the user did
not specify a repository, `copy_choice` selects one first. Commands that look for the data from just before a deletion
find the restore point themselves and specify it explicitly.
"""

from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.errors.suggest import advice, fragment
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import DAMAGE, facts_of
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.candidates import read_candidates
from backstay.repository.points.selection import LATEST, choose, choose_newest
from backstay.repository.repository import Repository
from backstay.resolve.breaks import name_of, warn_if_extra, warn_of_breaks, warn_of_deletions
from backstay.resolve.repositories import Access
from backstay.sources.repository.saved_state import Omission, SavedState
from backstay.telemetry import Reporter
from backstay.text.escapes import escaped
from backstay.text.times import moment_text
lazy from backstay.findings.repositories import ARCHIVE_DAMAGED
lazy from backstay.history.mass_deletion import revision_before_fall
lazy from backstay.resolve.copy_choice import CopyChoice
lazy from backstay.resolve.retention_policy import max_key_loss_of
lazy from backstay.sources.repository.open import open_state
lazy from backstay.text.values import Revision


@dataclass(frozen=True, slots=True, kw_only=True)
class ChosenState:
    """The restore point selected by `choose_state`. Open it with `open_state(repository, chosen.state,
    omissions=chosen.omissions)`.
    """

    repository: Repository
    state: State
    points: tuple[Manifest, ...]
    """The cluster's backups that were considered, oldest first."""
    last_sequence: int
    """The sequence number of the newest manifest that was read from this restore point's chain of backups."""
    unread: tuple[Omission, ...] = ()
    """Reasons why this repository may contain a newer restore point than the one selected. The caller reports them with
    `report_unread`.
    """
    elsewhere: tuple[Omission, ...] = ()
    """Reasons why another repository may have a newer restore point. They have already been reported by `choose_copy`
    or `opened_repository`.
    """

    @property
    def omissions(self) -> tuple[Omission, ...]:
        """All reasons why a newer restore point may exist. They normally make the command exit with status 3."""
        return self.unread + self.elsewhere

    @property
    def saved(self) -> SavedState:
        """The restore point's name, revision and time. Raises `KeyUnavailable` if its backup cannot be decrypted."""
        return SavedState.of(self.state, facts_of(self.repository, self.state.point).revision, self.omissions)


def choose_state(
    repository: Repository,
    at: str,
    cluster: str,
    access: Access,
    reporter: Reporter,
    *,
    copies: CopyChoice | None = None,
    accepts_older: bool = True,
    accepts_damage: bool = False,
) -> ChosenState:
    """Return the restore point that `at` selects, or the newest restore point if `at` is empty. If the user did not
    specify a repository, `copies` is the result of `choose_copy`.

    Two options control which problems are tolerated:
    * `accepts_older`: if `at` is empty and the latest backup cannot be decrypted, return the newest readable restore
      point instead of raising `KeyUnavailable`.
    * `accepts_damage`: if `at` is a full backup ID, accept it even if other manifests are corrupt.

    If `at` is empty or `latest`, this also warns about signs of data loss (history breaks) and deletions that precede
    the restore point. Raises the same errors as `choose`.
    """
    catalogue = read_candidates(repository, at or LATEST, cluster)
    if accepts_damage and catalogue.damage and catalogue.is_named(at):
        reporter.warn(
            f"the repository is corrupt ({catalogue.damage[0]}), but backstay will continue because the specified "
            "backup can be verified independently"
        )
    else:
        catalogue.require_intact()
    points = tuple(catalogue.of_cluster(cluster))
    is_default = at in ("", LATEST)
    if is_default:
        warn_of_breaks(repository, access, cluster, reporter)
    if at:
        state, unread = choose(repository, points, at), list[Omission]()
    else:
        state, unread = _newest(repository, points, accepts_older=accepts_older)
    if state.doubt:
        unread.append(Omission(state.doubt))
    if not at and state.window is not None:
        _warn_of_mass_deletion(repository, state, access, reporter)
    elif is_default:
        warn_if_extra(repository, state.point, access, reporter)
    if is_default:
        warn_of_deletions(repository, state, access, reporter)
    elsewhere = copies.omissions if is_default and copies is not None else ()
    if repository.forwarding:
        elsewhere = (*elsewhere, Omission(repository.forwarding))
    return ChosenState(
        repository=repository,
        state=state,
        points=points,
        last_sequence=catalogue.last_of(state.point.lineage),
        unread=tuple(unread),
        elsewhere=elsewhere,
    )


def report_state(chosen: ChosenState, access: Access, reporter: Reporter, now: datetime) -> None:
    """Report which restore point a command is reading when the user did not select one."""
    state = chosen.saved
    name = name_of(chosen.repository, access)
    backup = f"the backup from {moment_text(state.backup_time, now)} UTC"
    if state.is_archived and state.time is not None:
        until = moment_text(state.time, now, seconds=True)
        without = fragment("--at {}", state.backup)
        text = (
            f"reading {name} as of {until} UTC (revision {state.revision}); to read {backup} instead, use `{without}`"
        )
    else:
        text = f"reading {backup} in {name} (revision {state.revision})"
    reporter.note(escaped(text), at=state.at, revision=state.revision, time=f"{state.time:%Y-%m-%dT%H:%M:%S}Z")


def report_unread(chosen: ChosenState, reporter: Reporter) -> None:
    """Warn about newer changes in the repository that cannot be read."""
    for omission in chosen.unread:
        reporter.warn(omission.reason, **({"code": omission.code} if omission.code else {}))


def _newest(
    repository: Repository, points: tuple[Manifest, ...], *, accepts_older: bool
) -> tuple[State, list[Omission]]:
    state, problem = choose_newest(repository, points, accepts_older=accepts_older)
    if problem is None:
        return state, []
    until = f"{state.time or state.since or state.point.time:%Y-%m-%d %H:%M:%S}Z"
    opening = f"the selected restore point is from {until}, and the changes made after that time cannot be read"
    if isinstance(problem, errors.KeyUnavailable):
        reason = f"{opening}: {problem.why or problem.what}; to include them, add --identity with a private key"
        return state, [Omission(reason, code=problem.kind.code)]
    return state, [Omission(f"{opening}: {problem}; {advice(ARCHIVE_DAMAGED.remedy)}", code=ARCHIVE_DAMAGED.code)]


def _warn_of_mass_deletion(repository: Repository, newest: State, access: Access, reporter: Reporter) -> None:
    """Warn if the change archive shows that many keys were deleted between the last backup and this restore point.
    Corruption is ignored here because it is reported later, when the data is read.
    """
    backup = newest.point
    since = Revision(facts_of(repository, backup).revision)
    revision = None
    with suppress(*DAMAGE), open_state(repository, newest) as archive:
        revision = revision_before_fall(archive, since, max_key_loss_of(access, backup.cluster))
    if revision is not None:
        before = fragment(
            "--at {}", newest._replace(revision=revision).address() if revision > since else f"{backup.id}@{revision}"
        )
        reporter.warn(
            "many keys were deleted between the last backup and this restore point; to read the data as it was "
            f"before the deletion, use `{before}`"
        )
