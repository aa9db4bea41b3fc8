"""`backstay defragment`: defragment a running cluster's members in a safe order, or defragment a stopped member's data
directory.
"""

from functools import partial
from pathlib import Path

import click

from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format, ask_password, connection_options, switch_option
from backstay.cli.output.json_yaml import Plain, plain
from backstay.cli.output.result import show
from backstay.cli.output.tables import columns
from backstay.defragment.offline import database_of, defragment_directory
from backstay.defragment.online import Defragmented, plan_round, run_round
from backstay.defragment.plan import Round, Turn
from backstay.durable import LocalDisk
from backstay.jobs.backup.manual_defragmentation import recorded_defragmentation
from backstay.jobs.backup.recent_changes import ALLOWED_BY_OPTION, save_before_compaction
from backstay.resolve.clusters import host_root, reach_and_report
from backstay.resolve.connection_options import ConnectionSettings
from backstay.text.values import size_text


@own_command(
    examples="""
    backstay defragment --dry-run
    # after a NOSPACE alarm, compact old revisions first to free more space
    backstay defragment --compact
    backstay defragment /var/lib/etcd
    """,
    changes=True,
)
@connection_options
@switch_option(
    "--compact",
    help="Compact the revision history before defragmenting, keeping only the latest revision of each key. "
    "Ignored when defragmenting a data directory (DIR).",
)
@switch_option(
    "--allow-unsaved",
    help="Allow --compact to proceed even if backstay cannot archive the latest changes to any repository before compacting.",
)
@click.argument("directory", required=False, type=click.Path(path_type=Path), metavar="[DIR]")
def command(
    call: Call, *, directory: Path | None, compact: bool, allow_unsaved: bool, connection: ConnectionSettings
) -> None:
    """Defragment the etcd database to reclaim unused disk space, one member at a time.

    All members must be healthy, because a member does not respond to requests while its database is being rewritten
    (about one second per 100 MB). The command starts with the followers and waits for each member to accept requests
    again before it continues. The leader is defragmented last, after handing over leadership to another member. On a
    very busy cluster, the handover is skipped because it would cause writes to be dropped.

    The command clears the NOSPACE alarm when it has finished. A lock in etcd prevents concurrent runs, except while the
    NOSPACE alarm is active. To defragment on a schedule, set `defragment` in backstay.toml.

    If backstay.toml enables the change archive for this cluster, --compact archives the latest changes first. If they
    cannot be saved to any repository, the command aborts to avoid losing them. However, if etcd is running out of
    space, the compaction goes ahead anyway.

    If DIR is given, the command defragments the database of a stopped member instead.
    """
    if directory is not None:
        if compact:
            call.reporting.warn("--compact is ignored for a data directory, so old revisions are kept")
        _of_directory(directory, dry_run=call.dry_run, output=call.output)
        return
    clock = call.clock
    root = host_root(call.environment)
    options = reach_and_report(ask_password(connection), call.reporting, root=root).options
    planned = plan_round(options, clock)
    if call.dry_run:
        found = {
            "compact_revision": planned.revision if compact else None,
            "members": [_turn_plain(turn) for turn in planned.turns],
        }
        call.show(found, lambda: _plan_text(planned, compacts=compact))
        return
    done: list[Defragmented] = []

    def report(member: Defragmented) -> None:
        done.append(member)
        if member.new_leader:
            call.reporting.note(f"member {member.name} transferred leadership to {member.new_leader}")
        call.reporting.note(
            f"member {member.name} has been defragmented and is responding again", endpoint=member.endpoint
        )

    override = ALLOWED_BY_OPTION if allow_unsaved else ""
    save_history = partial(
        save_before_compaction, environment=call.environment, reporter=call.reporting, override=override
    )
    with recorded_defragmentation(options, done, call.environment, call.reporting, clock):
        disarmed = run_round(
            options, planned, clock, save_history=save_history if compact else None, report=report, root=root
        )
    call.show({"members": plain(done), "alarms_disarmed": disarmed}, lambda: _text(done, disarmed))


def _of_directory(directory: Path, *, dry_run: bool, output: Format) -> None:
    if dry_run:
        path = database_of(directory)
        size = path.stat().st_size
        show({"path": str(path), "before": size}, output, lambda: f"{path} ({size_text(size)}) would be defragmented")
        return
    done = defragment_directory(directory, LocalDisk())
    text = f"{done.path}: {size_text(done.before)} before, {size_text(done.after)} after"
    show(plain(done), output, lambda: text)


def _turn_plain(turn: Turn) -> dict[str, Plain]:
    return {
        "name": turn.name, "endpoint": str(turn.endpoint), "is_leader": turn.is_leader, "size": turn.size, "in_use": turn.in_use
    }  # fmt: skip


def _plan_text(planned: Round, *, compacts: bool) -> str:
    rows = [
        [turn.name, str(turn.endpoint), "leader" if turn.is_leader else "follower", size_text(turn.size), size_text(turn.in_use)]
        for turn in planned.turns
    ]  # fmt: skip
    first = f"All revisions before {planned.revision} will be compacted first.\n" if compacts else ""
    return first + columns(("MEMBER", "ENDPOINT", "ROLE", "SIZE", "IN USE"), rows)


def _text(done: list[Defragmented], disarmed: int) -> str:
    rows = [
        [member.name, member.endpoint, size_text(member.before), size_text(member.after), f"{member.seconds:.1f} s"]
        for member in done
    ]
    last = f"\nNOSPACE alarms cleared: {disarmed}" if disarmed else ""
    return columns(("MEMBER", "ENDPOINT", "BEFORE", "AFTER", "DOWNTIME"), rows) + last
