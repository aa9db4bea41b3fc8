"""The `backstay snapshot save` command, which matches etcdctl's arguments, messages and exit statuses and also verifies
the snapshot.

The command prints the same lines as etcdctl, followed by the verification report. With `-o json`, it prints only the
report.
"""

from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

import click

from backstay.cli import invocation
from backstay.cli.command_groups import etcd_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import (
    Duration,
    EtcdFormat,
    Format,
    ask_password,
    connection_options,
    dry_run_option,
    etcd_output_option,
    reporting_options,
    switch_option,
)
from backstay.cli.output.reporter import Reporting
from backstay.durable import LocalDisk
from backstay.durable.mounts import require_mounted
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import ConnectionSettings, duration_seconds
from backstay.runtime.clock import SystemClock
from backstay.runtime.malloc import keep_small_blocks
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.save import Comparison, SaveReport, Target, Verdict, check_target, resolve_target, save
from backstay.snapshot.save.member_choice import ChosenMember, running_source
from backstay.telemetry.details import log_detail
from backstay.text.plural import counted
from backstay.text.values import compaction_text, hex_id, size_text
lazy from backstay.cli.output.findings import findings_plain, findings_table
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.line_wrap import paragraph
lazy from backstay.cli.output.result import show, show_text
lazy from backstay.cli.output.tables import pairs
lazy from backstay.snapshot.opened.downloads import shown
lazy from backstay.snapshot.save.offline import save_stored

_FORMATS = {EtcdFormat.JSON: Format.JSON, EtcdFormat.YAML: Format.YAML}


@etcd_command(
    failure=5,
    interrupted=5,
    examples="\n    backstay snapshot save backup.db\n    # save to a timestamped file in a directory\n    backstay "
    "snapshot save /var/backups/etcd/\n    # overwrite the same file every night\n    backstay snapshot save "
    "/var/backups/etcd.db --replace\n    backstay --endpoints=https://10.0.0.1:2379,https://10.0.0.2:2379 snapshot "
    "save backup.db\n    backstay snapshot save backup.db --dry-run\n    backstay snapshot save backup.db -w json | jq "
    ".revision\n    ",
)
@connection_options
@etcd_output_option()
@reporting_options
@dry_run_option
@switch_option(
    "--skip-other-members",
    help="Do not compare the snapshot's key-value hash (HashKV) with the other members. The hash is still "
    "compared with the member that sent the snapshot.",
)
@click.option(
    "--stream-timeout",
    type=Duration(),
    metavar="DURATION",
    help="Abort if etcd sends no data for this long. Default: 30s.",
)
@click.option(
    "--from",
    "source",
    type=click.Path(readable=False),
    metavar="PATH",
    help="Read from a stopped member's data directory and WAL, or from a snapshot file.",
)
@switch_option("--replace", "replaces", help="Replace an existing snapshot after the new one is verified.")
@unpacking_options
@switch_option(
    "--skip-hash-check",
    help="Skip the SHA-256 check of the --from file. Required for a copy of `member/snap/db`, which has no checksum.",
)
@click.argument("file", metavar="FILE|DIR/")
@downloading("source", chooses=True)
def command(
    *,
    file: str,
    source: Path | None,
    unpacking: Unpacking,
    skip_hash_check: bool,
    stream_timeout: str | None,
    skip_other_members: bool,
    replaces: bool,
    dry_run: bool,
    connection: ConnectionSettings,
    output: EtcdFormat,
    reporting: Reporting,
) -> int:
    """Save a snapshot of a running etcd to FILE, or to a timestamped file in DIR/.

    In a directory, the file is named etcd-backup-YYYYmmdd-HHMMSS.db, using local time.

    If you specify multiple endpoints, the command prefers a healthy follower. Without --endpoints, it automatically detects the
    etcd on this host.

    The command verifies the snapshot's SHA-256 checksum, pages and revisions, and compares its key-value hash (HashKV) with the
    hashes reported by the members. If a check fails, no file is left behind. An existing file is replaced only with --replace,
    and only after the new snapshot has been verified. If the snapshot may be missing the latest writes, it is kept and the exit
    status is 3.

    For an encrypted backup, use `backstay backup`; to schedule encrypted backups, use `backstay config init`.
    """
    clock = SystemClock()
    path = resolve_target(file, clock)
    require_mounted(path.parent)
    check_target(path, 0, replaces=replaces)
    if source is not None:
        _save_stored(source, path, unpacking, skip_hash_check, replaces, dry_run, output, reporting)
        return ExitStatus.OK
    reached = reach(ask_password(connection), root=host_root(invocation.current().environment))
    reached.report(reporting)
    options = reached.options
    if stream_timeout is not None:
        options = replace(options, idle_timeout_seconds=duration_seconds(stream_timeout))
    keep_small_blocks()
    with running_source(
        options, clock=clock, with_others=not skip_other_members, is_named=connection.names_etcd
    ) as chosen:
        log_detail(chosen.why)
        if chosen.members_unknown is not None:
            reporting.warn(
                "the snapshot was not compared with the other members because etcd did not return the member list: "
                f"{chosen.members_unknown}"
            )
        target = check_target(path, chosen.status.database_size_bytes, replaces=replaces)
        if dry_run:
            plan = _plan(target, chosen)
            show(plan, _FORMATS.get(output, Format.TABLE), lambda: _plan_text(plan))
            return ExitStatus.OK
        progress = reporting.watch()
        try:
            report = save(path, chosen.source, clock=clock, progress=progress, replaces=replaces)
        finally:
            progress.finish()
    _warn(report.findings, reporting)
    if output in _FORMATS:
        show(as_data(report), _FORMATS[output], str)
    else:
        show_text(lambda: as_text(report, reporting))
    return ExitStatus.OK if report.is_current else ExitStatus.WARNINGS


def _save_stored(
    source: Path,
    target: Path,
    unpacking: Unpacking,
    skip_hash_check: bool,
    replaces: bool,
    dry_run: bool,
    output: EtcdFormat,
    reporting: Reporting,
) -> None:
    form = _FORMATS.get(output, Format.TABLE)
    if dry_run:
        plan: dict[str, Plain] = {"file": str(target), "source": shown(source)}
        show(plan, form, lambda: pairs([("Would save", target), ("From", shown(source))]))
        return
    progress = reporting.watch()
    try:
        report = save_stored(
            source,
            target,
            unpacking=replace(unpacking, progress=progress),
            skip_hash_check=skip_hash_check,
            replaces=replaces,
            disk=LocalDisk(),
            progress=progress,
        )
    finally:
        progress.finish()
    for note in report.notes:
        reporting.warn(note)
    rows = [("Size", size_text(report.size)), ("Revision", report.revision), ("From", shown(source))]
    show(
        asdict(report) | {"source": shown(source), "notes": list(report.notes)},
        form,
        lambda: f"Snapshot saved at {report.file}\n{pairs(rows)}",
    )


def as_data(report: SaveReport) -> dict[str, Plain]:
    """Return the snapshot report as plain data for JSON and YAML output. The field names are stable."""
    kv = report.hash_kv
    return {
        "file": str(report.path),
        "size": report.size,
        "mode": f"{report.mode:04o}",
        "sha256": report.sha256,
        "revision": report.revision,
        "compact_revision": report.compact_revision,
        "keys": report.keys,
        "records": report.records,
        "hash": report.hash,
        "hash_kv": None if kv is None else kv.hash,
        "version": report.storage_version,
        "endpoint": report.endpoint,
        "member": hex_id(report.member_id),
        "etcd_version": report.etcd_version,
        "seconds": round(report.seconds, 3),
        "reached": str(report.reached),
        "checks": [
            {"level": str(check.level), "check": check.name, "looked_at": check.looked_at} for check in report.checks
        ],
        "members": [
            {
                "endpoint": comparison.endpoint,
                "member": hex_id(comparison.member_id),
                "hash_kv": comparison.verdict.value,
                "why": comparison.why,
            }
            for comparison in report.comparisons
        ],
        "findings": findings_plain(report.findings),
    }


def as_text(report: SaveReport, reporting: Reporting) -> str:
    """Format etcdctl's usual output followed by a verification summary, or by the full report with -v. With --quiet,
    the summary is omitted if the snapshot is up to date.
    """
    lines = [f"Snapshot saved at {report.path}"]
    if report.storage_version:
        lines.append(f"Server version {report.storage_version}")
    if reporting.quiet and report.is_current:
        return "\n".join(lines)
    text = "\n".join([*lines, pairs(_details(report)) if reporting.verbose else paragraph(_summary(report))])
    notes = findings_table(finding for finding in report.findings if finding.severity is not Severity.NOTE)
    return f"{text}\n\n{notes}" if notes else text


def _summary(report: SaveReport) -> str:
    same, asked = sum(comparison.verdict is Verdict.SAME for comparison in report.comparisons), len(report.comparisons)
    compared = f"matches {same} of {asked} members" if asked > 1 else "matches etcd"
    if not same:
        compared = "not compared with etcd"
    return (
        f"Verified: {counted(report.keys, 'key')} at revision {report.revision}, {size_text(report.size)}; {compared}."
    )


def _details(report: SaveReport) -> list[tuple[str, str]]:
    own, *others = report.comparisons
    return [
        ("Size", f"{report.size} bytes ({size_text(report.size)}), mode {report.mode:04o}"),
        ("Revision", f"{report.revision} ({compaction_text(report.compact_revision)})"),
        ("Keys", f"{report.keys} in {report.records} records"),
        ("From", f"{report.endpoint}, member {hex_id(report.member_id)}, etcd {report.etcd_version}"),
        ("SHA-256", report.sha256),
        ("Verified", f"all {len(report.checks)} checks passed; `backstay snapshot verify` lists them"),
        ("HashKV", _compared(own)),
        *((f"  {comparison.endpoint}", _compared(comparison)) for comparison in others),
    ]


def _compared(comparison: Comparison) -> str:
    if comparison.verdict is Verdict.SAME:
        return f"{comparison.hash}, matches member {hex_id(comparison.member_id)}"
    return f"not compared with member {hex_id(comparison.member_id)}: {comparison.why}"


def _warn(found: Sequence[Finding], reporting: Reporting) -> None:
    for finding in found:
        if finding.severity is Severity.WARNING and reporting.json_phases:
            reporting.warn(f"{finding.subject}: {finding.evidence}", code=finding.code)


def _plan(target: Target, chosen: ChosenMember) -> dict[str, Plain]:
    return {
        "file": str(target.path),
        "endpoint": str(chosen.endpoint),
        "why": chosen.why,
        "etcd_version": chosen.status.version,
        "revision": chosen.status.header.revision,
        "needed_bytes": chosen.status.database_size_bytes,
        "free_bytes": target.free_bytes,
        "compared_with": [str(source) for source in chosen.source.others],
    }


def _plan_text(plan: dict[str, Plain]) -> str:
    compared = plan["compared_with"]
    return pairs(
        [
            ("Would save", plan["file"]),
            ("From", f"{plan['endpoint']}, etcd {plan['etcd_version']}"),
            ("Reason", plan["why"]),
            ("Revision", f"at least {plan['revision']}"),
            ("Space", f"about {_size(plan['needed_bytes'])} needed, {_size(plan['free_bytes'])} free"),
            ("Compared with", ", ".join(map(str, compared)) if isinstance(compared, list) and compared else "itself"),
        ]
    )


def _size(value: Plain) -> str:
    return size_text(value) if isinstance(value, int) else "unknown"
