"""Keeps an interrupted recovery from replacing writes that its plan has not shown.

During the interruption, somebody may repair etcd or mount the right disk, and clients write again. Nobody has agreed to lose that.
"""

from backstay import errors
from backstay.errors.suggest import advice
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.data_stamp import is_empty_cluster, newest_revision, position_of
from backstay.recover.host.control_plane import has_exchanged
from backstay.recover.step_context import Work
from backstay.verdict.state import FIRST_REVISION


def refuse_later_writes(work: Work[RecoverPlan]) -> None:
    """Raise `RecoveryOvertaken` if the member's old data is still in its place, and has got such writes. Changes nothing."""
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
    """For a source in the member's own directory: whether the member has more writes than the restored data.

    If it has fewer, somebody has removed the source. Then the restored data may be the last copy, which a rollback would delete.
    """
    plan = work.plan
    restored = work.journal.result("restore")
    if restored is None:
        return False  # the restore will read the later writes too
    if plan.old_position is None and restored.get("why_incomplete") != "":
        return False  # the plan has accepted a loss, and has set no limit
    restored_revision: int = restored["revisions"][0]
    return newest_revision(plan.data_directory, plan.log_directory) > restored_revision


def _has_unseen_data(plan: RecoverPlan) -> bool:
    """For any other source: whether the member has keys of users, at another revision than the plan has seen."""
    if plan.old_position is None:
        return False
    revision = newest_revision(plan.data_directory, plan.log_directory)
    if revision <= FIRST_REVISION or revision == plan.old_position.revision:
        return False
    return not is_empty_cluster(plan.own)  # a host without data creates one when it boots
