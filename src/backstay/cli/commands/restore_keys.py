"""The `backstay restore-keys` command, which restores deleted keys into a running etcd while clients continue to write to it."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.backups.restore.keys import KeyAction, KeyStep, Values, plan_keys, values_at, write_keys
from backstay.cli.commands.kube.caller import caller_of
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.sources import source_options
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import printable
from backstay.errors.suggest import advice
from backstay.etcd.client import Client
from backstay.jobs.undelete.key_choice import KeyChoice, has_choice
from backstay.jobs.undelete.key_search import WantedKeys
from backstay.repository.record.entries import Entry, Kind
from backstay.resolve.point_in_time import live_revision
from backstay.resolve.sources import Sources
from backstay.resolve.store_keys import decrypted
from backstay.sources import key_bytes, key_text
from backstay.sources.open import LIVE
from backstay.text.plural import counted
from backstay.text.values import Revision, size_text
lazy from backstay.jobs.backup.audit_record import clusters_of_etcd, record_action

_MOST_NAMED = 10
_REASONS = {
    KeyAction.KEEP: "identical to the backup",
    KeyAction.LEAVE: "their leases have expired or been revoked",
    KeyAction.CONFLICT: "changed since the backup; to replace the current value, add --overwrite KEY",
}


@own_command(
    examples="""
    backstay restore-keys --prefix /shop/prices/ --dry-run
    backstay restore-keys backup.db /shop/config /shop/limits
    backstay restore-keys live --revision 81234 --prefix /shop/
    backstay restore-keys /mnt/backups@monday /shop/config --overwrite /shop/config
    """,
    changes=True,
    asks=True,
)
@source_options
@click.option(
    "--revision",
    "--rev",
    type=click.IntRange(min=0),
    default=0,
    help="Restore the keys as of this revision of SOURCE; 0 means the latest.",
)
@click.option(
    "--prefix", multiple=True, metavar="PREFIX", help="Restore all keys that start with PREFIX; may be repeated."
)
@click.option(
    "--overwrite",
    multiple=True,
    metavar="KEY",
    help="Overwrite KEY in the running etcd if its value differs from the value in SOURCE; may be repeated.",
)
@click.option(
    "--encryption-config",
    multiple=True,
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="The key file that `backstay serve` used to encrypt the values in SOURCE; may be repeated.",
)
@source_argument()
@click.argument("keys", metavar="[KEY]...", nargs=-1)
def command(
    call: Call,
    *,
    source: str,
    keys: tuple[str, ...],
    prefix: tuple[str, ...],
    overwrite: tuple[str, ...],
    revision: int,
    encryption_config: tuple[Path, ...],
    sources: Sources,
) -> None:
    """Restore deleted keys from SOURCE into a running etcd. Use --endpoints and the other connection options to select the target
    etcd.

    By default, each missing key is restored to its last value, taken from etcd's revision history, the change archive
    or the backups. To restore from a specific point instead, use --at or specify a file as SOURCE. For a prefix, the
    command restores from the point just before the missing keys were deleted. If there were several deletions, or if
    --overwrite is given, you are asked to choose a restore point. With --yes, the command prints the --at value for
    each candidate and exits instead of asking.

    Existing keys that differ from the backup are left unchanged, and the exit status is then 3. To replace such a key,
    use --overwrite KEY. A key that another client writes during the restore is never overwritten. Kubernetes keys are
    rejected.

    To restore Kubernetes objects, use `backstay kube restore`; to restore an entire etcd cluster, use `backstay recover`.
    """
    if not keys and not prefix:
        raise errors.Usage(
            "you must specify which keys to restore",
            next_step="list the keys as arguments, or use --prefix PREFIX to restore all keys that start with PREFIX",
        )
    wanted = WantedKeys(
        names=tuple(map(key_bytes, keys)),
        prefixes=tuple(map(key_bytes, prefix)),
        overwrite=frozenset(map(key_bytes, overwrite)),
    )
    selections = wanted.selections
    with ExitStack() as opened:
        values, origin, client = _values(call, sources, source, wanted, Revision(revision), encryption_config, opened)
        with call.reporting.waiting("comparing with the running etcd"):
            steps = plan_keys(values, selections, client, wanted.overwrite)
        where = f"{origin}  ->  {', '.join(map(str, client.options.endpoints))}"
        if call.dry_run:
            call.show(_plain(steps), lambda: f"{printable(where)}\n\n{_text(steps)}")
            return
        writing = [step for step in steps if step.action in (KeyAction.CREATE, KeyAction.OVERWRITE)]
        written = 0
        if writing:
            click.echo(f"{_text(steps)}\n\n{printable(where)}", err=True)
            call.confirm(f"Write {counted(len(writing), 'key')}?")
            clusters = clusters_of_etcd(client.options, sources.access)
            entry = Entry(kind=Kind.KEY_RESTORE, time=call.now())
            try:
                with call.progress() as progress:
                    progress.begin("restoring", sum(step.size for step in writing))
                    written = write_keys(steps, values, selections, client, progress.advance)
            except errors.BackstayError as problem:
                record_action(replace(entry, result=problem.kind.code), clusters, sources.access, call.reporting)
                raise
            record_action(replace(entry, count=written), clusters, sources.access, call.reporting)
        call.show(_plain(steps), lambda: _result(steps, written))
    conflicts = [key_text(step.key) for step in steps if step.action is KeyAction.CONFLICT]
    if conflicts:
        more = f" and {len(conflicts) - _MOST_NAMED} more" if len(conflicts) > _MOST_NAMED else ""
        raise errors.RestoreConflict(
            "1 key was not restored, because its value in the running etcd differs from the backup"
            if len(conflicts) == 1
            else f"{len(conflicts)} keys were not restored, because their values in the running etcd differ from "
            "the backup",
            why="not restored: " + ", ".join(conflicts[:_MOST_NAMED]) + more,
            next_step="to replace the values in the running etcd, rerun the command with --overwrite KEY for each of "
            "these keys",
        )
    named = {*wanted.names, *wanted.overwrite}
    if left := [key_text(step.key) for step in steps if step.action is KeyAction.LEAVE and step.key in named]:
        raise errors.RestoreRefused(
            f"{counted(len(left), 'key was', 'keys were')} not restored, because the attached etcd lease has expired "
            "or been revoked",
            why="not restored: " + ", ".join(left[:_MOST_NAMED]),
            next_step=advice(
                "the application that held the lease normally recreates the key. To see the old value, run `backstay "
                "get SOURCE KEY --history`. If you used --at or --revision for this restore, add the same option to "
                "that command"
            ),
        )


def _values(
    call: Call,
    sources: Sources,
    source: str,
    wanted: WantedKeys,
    revision: Revision,
    store_keys: Sequence[Path],
    opened: ExitStack,
) -> tuple[Values, str, Client]:
    """Return the values to restore, a description of their source and a client for the running etcd."""
    if not revision and has_choice(source, sources):
        client = opened.enter_context(sources.connect(call.reporting))
        chosen = KeyChoice(caller_of(call), sources, source, client, wanted, store_keys).choose()
        return chosen.selected, chosen.origin, client
    if revision_of_etcd := live_revision(sources.at):
        sources = replace(sources, at="", cluster="")
        source = LIVE
        revision = revision or revision_of_etcd
    stored = decrypted(opened.enter_context(sources.open(source, call.reporting, revision=revision)), store_keys)
    client = opened.enter_context(sources.connect(call.reporting))
    return values_at(stored, wanted.selections, revision), f"{source}, revision {revision or stored.revision}", client


def _plain(steps: Sequence[KeyStep]) -> dict[str, Plain]:
    return {
        "keys": [{"key": key_text(step.key), "action": step.action.value, "size": step.size} for step in steps],
    }


def _result(steps: Sequence[KeyStep], written: int) -> str:
    left = sum(step.action is KeyAction.LEAVE for step in steps)
    return f"{counted(written, 'key')} restored" + (f"; {left} skipped: {_REASONS[KeyAction.LEAVE]}" if left else "")


def _text(steps: Sequence[KeyStep]) -> str:
    """Format the plan with one summary line per action. Each line is followed by the first few affected keys, unless
    these keys are identical to the backup.
    """
    lines = []
    for action in KeyAction:
        found = [step for step in steps if step.action is action]
        if not found:
            continue
        size = size_text(sum(step.size for step in found))
        reason = f", {_REASONS[action]}" if action in _REASONS else ""
        lines.append(f"{action.value.upper():<10} {counted(len(found), 'key')} ({size}){reason}")
        if action is not KeyAction.KEEP:
            lines += [f"  {printable(key_text(step.key))}" for step in found[:_MOST_NAMED]]
            lines += [f"  and {len(found) - _MOST_NAMED} more"] * (len(found) > _MOST_NAMED)
    return "\n".join(lines)
