"""The `backstay snapshot rotate` command, which saves a snapshot as a plain file to one or more destinations and
deletes old snapshots from them.
"""

import re
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta

import click

from backstay import errors
from backstay.backups.plain.cleanup import Cleanup, clean
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination
from backstay.backups.plain.run import Arrival, RotateOptions, Rotation, rotate
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import ask_password, connection_options, switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.reporter import Reporting
from backstay.config.problems import Wrong
from backstay.config.values import share
from backstay.crypto import read_recipients
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.errors.suggest import fragment
from backstay.etcd.connection_options import Endpoint
from backstay.findings.backup_contents import SNAPSHOT_STALE
from backstay.findings.snapshots import MEMBER_OUTVOTED
from backstay.jobs.backup.destinations import opened_plain_destination
from backstay.policy.plain_retention import DEFAULT_KEEP_LAST, Reason, Retention
from backstay.policy.retention.periods import Period
from backstay.resolve.breaks import warn_of
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.configured_backups import configured_key_loss
from backstay.resolve.connection_options import ConnectionSettings, duration_seconds
from backstay.resolve.identities import with_recipient_files
from backstay.resolve.repositories import Access
from backstay.runtime import file_status
from backstay.snapshot.save.majority import from_majority
from backstay.snapshot.save.member_choice import running_source
from backstay.text.sizes import read_size
from backstay.text.values import size_text

_FOREVER = timedelta(days=366_000)
_REMOVAL_REASONS = {
    Reason.DELETED: "an operator requested its deletion, and a newer valid backup exists",
    Reason.EXPIRED: "older than --keep, and a newer valid backup exists",
    Reason.EXPIRED_BAD: "it is invalid and older than the --keep period, and a newer valid backup exists",
}


@own_command(
    examples="""
    backstay snapshot rotate /mnt/backups --keep 30d
    backstay snapshot rotate /mnt/backups --keep 30d --compress --encrypt-to age1... --copy-to s3://bucket/etcd
    backstay snapshot rotate sftp://backup@host/srv/etcd --keep 4w --keep-last 5 --dry-run
    """,
    changes=True,
)
@connection_options
@click.option(
    "--keep",
    required=True,
    metavar="DURATION",
    help="Delete backups older than this duration, such as 30d, 4w, 36h or 3mo.",
)
@click.option(
    "--keep-last",
    type=click.IntRange(1),
    default=DEFAULT_KEEP_LAST,
    show_default=True,
    metavar="N",
    help="Always keep the latest N intact backups, regardless of age.",
)
@switch_option(
    "--remove-unrecorded",
    help="Also delete old backups created by other scripts (those without a .json file) if they follow this "
    "command's naming pattern.",
)
@click.option("--min-size", default="0", metavar="SIZE", help="Reject a snapshot smaller than this size, such as 1MiB.")
@click.option(
    "--encrypt-to",
    multiple=True,
    metavar="RECIPIENT",
    help="Encrypt the backup to this public key (age, SSH or GPG). Can be repeated.",
)
@click.option(
    "--max-key-loss",
    default="",
    metavar="PERCENT",
    help="Protect the previous backup from deletion if the number of user keys in etcd drops by more than this "
    "percentage. Default: `max_key_loss` for this cluster in backstay.toml, or 50%.",
)
@switch_option("--compress", help="Compress with zstd.")
@click.option(
    "--copy-to",
    multiple=True,
    metavar="LOCATION",
    help="Also store the backup in this directory or bucket. Can be repeated.",
)
@switch_option(
    "--verify-copy", help="Verify the backup by reading it back from every destination, even if it is large."
)
@click.argument("location", metavar="DIR|s3://...|az://...|gs://...|sftp://...")
def command(
    call: Call,
    *,
    location: str,
    keep: str,
    keep_last: int,
    remove_unrecorded: bool,
    min_size: str,
    max_key_loss: str,
    encrypt_to: tuple[str, ...],
    compress: bool,
    copy_to: tuple[str, ...],
    verify_copy: bool,
    connection: ConnectionSettings,
) -> int:
    """Save a verified, timestamped snapshot with a .json metadata file, and delete old snapshots.

    Timestamps in file names are in UTC. After storing the new backup, the command deletes backups older than --keep from the same
    directory or bucket, as long as newer verified backups remain.

    By default, the command deletes only its own backups, which it recognises by their .json files. With --remove-unrecorded, it
    also deletes backups from other scripts that follow the same naming pattern. Other files are never modified.

    To save a single file, use `backstay snapshot save`; for incremental backups, use `backstay backup`.
    """
    environment, clock = call.environment, call.clock
    retention = Retention(_kept_for(keep, call.reporting), keep_last, remove_unrecorded)
    sealing = Sealing(compress, read_recipients(with_recipient_files(encrypt_to), environment))
    limit = _share(max_key_loss) if max_key_loss else None
    options = RotateOptions(retention, sealing, _size_bytes(min_size), verify_copy)
    access = Access.from_arguments((), environment)
    with ExitStack() as stack:
        places = tuple(_open(place, access, stack) for place in dict.fromkeys((location, *copy_to)))
        destinations = [place for place in places if isinstance(place, Destination)]
        refusals = [place.failure for place in places if isinstance(place, Arrival) and place.failure is not None]
        if refusals and (call.dry_run or not destinations):
            raise refusals[0]
        if call.dry_run:
            cleanups = [
                (destination, clean(destination, clock.now(), retention, dry_run=True)) for destination in destinations
            ]
            plan: dict[str, Plain] = {
                "places": [_cleanup_plain(destination.store.location, cleanup) for destination, cleanup in cleanups]
            }
            call.show(plan, lambda: "\n".join(_plan_line(destination, cleanup) for destination, cleanup in cleanups))
            return ExitStatus.OK
        reached = reach(ask_password(connection), root=host_root(environment))
        reached.report(call.reporting)
        local = [
            destination.directory
            for destination in destinations
            if destination.directory is not None and file_status.is_dir(destination.directory)
        ]
        options = replace(
            options,
            state_directory=access.state_directory,
            max_key_loss=limit or configured_key_loss(reached.options.endpoints, environment),
        )
        # Do not stage the snapshot on the destination disk if the backup will be encrypted. The staged file is
        # plaintext, and its blocks would remain on that disk after deletion.
        parent = local[0] if local and sealing.recipients is None else access.scratch()

        def rotate_from(sender: Endpoint | None) -> Rotation:
            with running_source(reached.options, clock=clock, is_named=connection.names_etcd, sender=sender) as chosen:
                call.reporting.note(chosen.why, endpoint=str(chosen.endpoint))
                with call.progress() as progress:
                    return rotate(
                        places, chosen.source, options,
                        staging_parent=parent, disk=LocalDisk(), clock=clock, progress=progress,
                    )  # fmt: skip

        rotation = from_majority(rotate_from, reached.options, is_named=connection.names_etcd)
    call.show(as_data(rotation), lambda: as_text(rotation))
    for arrival in rotation.arrivals:
        if arrival.failure is not None:
            raise arrival.failure
    failed = [result.cleanup_failure for result in rotation.arrivals if result.cleanup_failure is not None]
    for problem in failed:
        call.reporting.warn(
            f"the new backup is complete, but old backups could not be deleted: {problem}", code=problem.kind.code
        )
    breaks = [finding for arrival in rotation.arrivals for finding in arrival.breaks]
    doubts = [one for one in rotation.saved.findings if one.code in (SNAPSHOT_STALE.code, MEMBER_OUTVOTED.code)]
    warn_of([*doubts, *breaks], call.reporting)
    return ExitStatus.WARNINGS if failed or doubts or breaks else ExitStatus.OK


def _share(text: str) -> float:
    try:
        return share(text)
    except Wrong as problem:
        raise errors.Usage(
            f"`{text}` is not a percentage between 1% and 100%",
            where="--max-key-loss",
            next_step="specify a value such as 80%",
        ) from problem


def as_data(rotation: Rotation) -> dict[str, Plain]:
    """Return the rotation result as plain data for JSON and YAML output. The field names are stable."""
    record = rotation.record
    return {
        "file": record.file,
        "size": record.size,
        "sha256": record.sha256,
        "revision": record.revision,
        "verified": str(rotation.saved.reached),
        "places": [_arrival_plain(arrival) for arrival in rotation.arrivals],
    }


def as_text(rotation: Rotation) -> str:
    """Format the rotation result as text."""
    record = rotation.record
    head = f"{record.file}: {size_text(record.size)}, revision {record.revision}, verified: {rotation.saved.reached}"
    return "\n".join([head, *(_arrival_line(arrival) for arrival in rotation.arrivals)])


def _arrival_plain(arrival: Arrival) -> dict[str, Plain]:
    problem = arrival.failure or arrival.cleanup_failure
    result: dict[str, Plain] = {
        "location": arrival.location,
        "arrived": arrival.failure is None,
        "problem": None if problem is None else str(problem),
    }
    return result if arrival.cleanup is None else {**_cleanup_plain(arrival.location, arrival.cleanup), **result}


def _arrival_line(arrival: Arrival) -> str:
    if arrival.failure is not None:
        return f"  {arrival.location}: no verified backup was stored: {arrival.failure}"
    removed = arrival.cleanup.removed if arrival.cleanup is not None else ()
    head = f"  {arrival.location}: backup stored, old backups deleted: {len(removed)}"
    strangers = () if arrival.cleanup is None else _strangers(arrival.cleanup)
    return "\n".join([head, *(f"    {name}" for name in removed), *strangers])


def _cleanup_plain(location: str, cleanup: Cleanup) -> dict[str, Plain]:
    return {
        "location": location,
        "kept": list(cleanup.decision.keep),
        "to_remove": list(cleanup.decision.remove),
        "removed": list(cleanup.removed),
        "why": {name: reason.value for name, reason in cleanup.decision.why.items()},
        "not_good": dict(cleanup.flaws),
    }


def _plan_line(destination: Destination, cleanup: Cleanup) -> str:
    rows = [f"{destination.store.location}: would save a backup"]
    rows += [
        f"  would delete {name}: {_REMOVAL_REASONS[cleanup.decision.why[name]]}" for name in cleanup.decision.remove
    ]
    rows += [f"  invalid: {name}: {flaw}" for name, flaw in cleanup.flaws.items()]
    return "\n".join([*rows, *_strangers(cleanup)])


def _strangers(cleanup: Cleanup) -> list[str]:
    """Return a line about old backups that were kept because they may belong to another cluster. Return an empty list
    if there are none.
    """
    names = [
        name for name, why in cleanup.decision.why.items() if why in (Reason.ANOTHER_CLUSTER, Reason.CLUSTER_UNKNOWN)
    ]
    return (
        [
            f"    old backups were kept because they may belong to another cluster ({len(names)} in total, including "
            f"{names[0]})"
        ]
        if names
        else []
    )


def _open(location: str, access: Access, stack: ExitStack) -> Destination | Arrival:
    """Open a destination. If its disk is not mounted, return the failure instead of raising it, so that it does not
    prevent backups to the other destinations.
    """
    try:
        return stack.enter_context(opened_plain_destination(location, access))
    except errors.StorageAbsent as problem:
        return Arrival(location, failure=problem)


def _kept_for(text: str, reporting: Reporting) -> timedelta:
    """Parse the --keep retention period.

    If the value is ambiguous, print a warning and keep all old backups. There are two such cases:

    * A value such as `1m` could mean minutes or months.
    * `0` means "no limit" in many tools. It is not treated as ambiguous if --keep-last is also specified.
    """
    if re.fullmatch(r"\d+m", text, re.ASCII):
        reporting.warn(
            f"--keep {text} could mean minutes or months, so old backups will not be deleted until you specify "
            f"`{fragment('--keep {}', text + 'in')}` or `{fragment('--keep {}', text + 'o')}`",
            code="keep-unclear",
        )
        return _FOREVER
    source = click.get_current_context().get_parameter_source("keep_last")
    if text.strip() == "0" and source is click.core.ParameterSource.DEFAULT:
        reporting.warn(
            "--keep 0 could mean `keep all` or `keep none`, so old backups will not be deleted until you specify a "
            "duration such as `--keep 30d` or add a count such as `--keep-last 5`",
            code="keep-unclear",
        )
        return _FOREVER
    try:
        return Period.parse(text).length
    except ValueError as problem:
        try:
            return timedelta(seconds=duration_seconds(text))  # Also accept Go's duration format, such as 90.5m.
        except ValueError:
            raise click.BadParameter(str(problem), param_hint="--keep") from problem


def _size_bytes(text: str) -> int:
    try:
        return read_size(text)
    except ValueError as problem:
        raise click.BadParameter(str(problem), param_hint="--min-size") from problem
