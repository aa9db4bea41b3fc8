"""Prevents a resumed recovery from discarding writes that its plan did not account for.

While a recovery is interrupted, an operator may repair etcd or mount the correct disk, after which clients resume
writing. The operator has not agreed to lose those writes.
"""

from backstay import errors
from backstay.errors.suggest import advice
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.data_stamp import is_empty_cluster, newest_revision, position_of
from backstay.recover.host.control_plane import has_exchanged
from backstay.recover.step_context import Work
from backstay.verdict.state import FIRST_REVISION


def refuse_later_writes(work: Work[RecoverPlan]) -> None:
    """Raise `RecoveryOvertaken` if the member has accepted new writes that the plan does not cover. The check is
    read-only, and is skipped once the member's old data has been replaced.
    """
    plan = work.plan
    if has_exchanged(work) or position_of(plan.own) == plan.old_position:
        return
    is_overtaken = _has_outgrown_restore(work) if plan.local.is_within(plan.own) else _has_unseen_data(plan)
    if not is_overtaken:
        return
    raise errors.RecoveryOvertaken(
        "the etcd data was not replaced because it has changed since the recovery was planned",
        where=str(plan.data_directory),
        why="etcd contains newer writes that the recovery plan did not take into account",
        next_step=advice(
            "to keep these writes, cancel this recovery with `sudo backstay recover --rollback`. Then start a new "
            "recovery if you still need one"
        ),
    )


def _has_outgrown_restore(work: Work[RecoverPlan]) -> bool:
    """Check whether the old member has accepted new writes since the recovery restored a copy of its data. This is used
    when the recovery source is the member's own data directory.

    Only a higher revision counts as a change. A lower revision means that the source has been removed, so the restored
    copy may be the only one left and must not be deleted by a rollback.
    """
    plan = work.plan
    restored = work.journal.result("restore")
    if restored is None:
        return False  # The restore step has not run yet. When it does, it will include any writes made since planning.
    if plan.old_position is None and restored.get("why_incomplete") != "":
        return False  # The plan already accepted the loss of later writes, with no limit on their revision.
    restored_revision: int = restored["revisions"][0]
    return newest_revision(plan.data_directory, plan.log_directory) > restored_revision


def _has_unseen_data(plan: RecoverPlan) -> bool:
    """Check whether the member has user data that the recovery plan did not account for. This is detected by comparing
    its revision with the one recorded in the plan. Used when the recovery source is not the member's own data
    directory.
    """
    if plan.old_position is None:
        return False
    revision = newest_revision(plan.data_directory, plan.log_directory)
    if revision <= FIRST_REVISION or revision == plan.old_position.revision:
        return False
    return not is_empty_cluster(plan.own)  # Ignore an empty cluster, which a host without data creates when it boots.
