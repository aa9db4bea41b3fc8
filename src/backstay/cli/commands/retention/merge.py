"""The `backstay retention merge` command, which merges data files that are kept only because later backups depend on them."""

import os

from backstay.backups.retention.merge import MergeResult, merge, plan_merge
from backstay.cli.commands.retention.sweep import report_merges
from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.text.values import size_text


@repository_command(
    examples="""
    backstay retention merge /mnt/backups --identity operator.key
    backstay retention merge /mnt/backups --dry-run
    """,
    changes=True,
)
@cluster_option
def merge_runs(call: RepositoryCall, *, cluster: str) -> int:
    """Reclaim space in REPO by merging several old data files into one smaller file.

    Most backups are incremental, so they still depend on the data files of deleted backups. The command merges these files and
    verifies the result; every backup restores exactly the same data as before. The old files are deleted by a later `retention
    sweep`. An identity (private key) is required.
    """
    with call.progress() as progress, call.opened() as opened:
        if call.dry_run:
            largest = opened.store.features().create_limit_bytes
            plan = plan_merge(read_catalogue(opened).require_intact().lineages, cluster, largest)
            done = MergeResult(
                sum(len(rows) for rows in plan.rows.values()),
                len(plan.runs),
                sum(run.size for run in plan.runs),
            )
        else:
            clock, state = call.clock, call.state(opened)
            done = merge(
                opened,
                state.maintaining_key(),
                clock=clock,
                epoch=state.epoch(opened, clock.now(), os.urandom),
                entropy=os.urandom,
                spill=call.access.scratch(),
                progress=progress,
                cluster=cluster,
                proven=state.proven_merges(),
            )
            state.remember_merges(done.merges.rows)
    call.show(
        {
            "rows": done.rows,
            "replaced": done.replaced,
            "before_bytes": done.before_bytes,
            "after_bytes": None if call.dry_run else done.after_bytes,
            "changed": not call.dry_run and done.rows > 0,
        },
        lambda: _merged_text(done, dry_run=call.dry_run),
    )
    return report_merges(done.merges, call.reporting)


def _merged_text(done: MergeResult, *, dry_run: bool) -> str:
    if not done.rows:
        return "Nothing to merge."
    before = f"{done.replaced} data files ({size_text(done.before_bytes)})"
    if dry_run:
        return f"Would merge {before} into {done.rows}"
    return (
        f"Merged {before} into {done.rows} ({size_text(done.after_bytes)}); the next `retention sweep` will delete "
        "the old files"
    )
