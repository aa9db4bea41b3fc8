"""Output shared by `restore` and `snapshot restore`, so that restores from a file, a directory and a repository are
reported in the same way.
"""

import shutil
from collections.abc import Sequence

from backstay.cli import invocation
from backstay.cli.output.line_wrap import paragraph, wrapped_lines
from backstay.cli.output.tables import bullets, columns, pairs, printable
from backstay.errors.suggest import OWN, ROUTINE, suggest
from backstay.snapshot.restore import RestorePlan
from backstay.text.plural import counted
from backstay.text.values import NO_COMPACTION, size_text
lazy from backstay.jobs.restore.snapshot import RestoreOutput


def restored_text(
    what: str, target: str, keys: int, *, details: str = "", notes: Sequence[str] = (), following: str = ""
) -> str:
    """Format the result of a restore as a one-sentence summary, followed by any details, notes and next steps."""
    parts = [paragraph(printable(f"Restored {what} to {target}: {counted(keys, 'key')}, verified.")), details]
    if notes:
        parts.append(f"Note:\n{bullets(notes)}")
    return "\n\n".join(filter(None, (*parts, paragraph(following))))


def next_steps(plan: RestorePlan) -> str:
    """Return instructions for starting etcd on the restored data."""
    (first, *others) = plan.members
    if plan.encrypted_with:
        serve = suggest(OWN, "backstay serve --data-dir {} --encryption-config FILE", first.directory or "DIR")
        return f"Next: start the server with `{serve}`, where FILE contains {' and '.join(plan.encrypted_with)}"
    if others or not first.directory:
        return "Next: start etcd on each directory"
    start = f"start etcd with `{suggest(ROUTINE, 'etcd --name {} --data-dir {}', first.name, first.directory)}`"
    if not plan.kubernetes_prefix and shutil.which("etcd", path=invocation.current().environment.get("PATH")) is None:
        serve = suggest(OWN, "backstay serve --name {} --data-dir {}", first.name, first.directory)
        return f"Next: start the server with `{serve}`; etcd accepts the same flags"
    if not plan.kubernetes_prefix:
        return f"Next: {start}"
    recover = suggest(OWN, "sudo backstay recover --from {}", first.directory)
    return f"Next: on a control-plane host, run `{recover}` to install the data and restart the components; elsewhere, {start}"


def report_text(output: RestoreOutput) -> str:
    """Format the full restore plan or result, including every change made to the data."""
    plan = output.plan
    result = output.result
    rolled = output.roll_forward
    compact = "none" if plan.compact_revision_after == NO_COMPACTION else plan.compact_revision_after
    rows: list[tuple[str, object]] = [
        ("Source", plan.source + (", SHA-256 verified" if plan.hash_checked else "")),
        *([("Rolled forward", f"from revision {rolled.backup_revision}: {rolled.summary}")] if rolled else []),
        ("Revision before", plan.revision_before),
        ("Revision after", plan.revision_after),
        ("Compact revision", compact),
        ("Cluster ID", plan.cluster_id),
    ]
    if result is not None:
        rows += [
            (
                "Database",
                f"{size_text(result.database_size)}, {result.record_count} records, {result.live_key_count} keys",
            ),
            ("HashKV", f"{result.hash} at revision {result.hash_revision}, compact revision {compact}"),
        ]
    heading = "Plan (nothing was changed)" if result is None else "Restored"
    parts = [f"{heading}\n{pairs(rows, indent='  ')}"]
    listed = [(member.name, member.id, ",".join(member.peer_urls), member.directory or "-") for member in plan.members]
    parts.append(columns(("MEMBER", "ID", "PEER URLS", "DIRECTORY"), listed))
    parts.append("Changed:\n" + bullets(plan.changes))
    if notices := (*(rolled.notes if rolled else ()), *plan.notices):
        parts.append("Note:\n" + bullets(notices))
    if result is None:
        parts.append("Steps:\n" + "\n".join(f"  {i}. {printable(step)}" for i, step in enumerate(plan.steps, start=1)))
    else:
        parts.append(
            wrapped_lines(
                "Verified: the new database was read back in full, and its structure, records and contents are "
                f"correct.\nNo running etcd was modified.\n{next_steps(plan)}, then compare the hash above with "
                "`etcdctl endpoint hashkv` before the first write."
            )
        )
    return "\n\n".join(parts)
