"""`backstay admit`: allow this host to write to the repositories."""

import os
import socket
from pathlib import Path

import click

from backstay import errors
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.signing_keys import admitted_writer, free_label, plan_admission, put_key
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, kits_option, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.copies import KeyCommandResult, show_outcomes
from backstay.errors.suggest import OWN, suggest
from backstay.jobs.backup.all_copies import AllCopies
from backstay.jobs.backup.inherited_backup import inherit_backups
from backstay.repository.trust.documents import TrustedWriter, require_label
from backstay.resolve.kits import KitFile


@repository_command(
    examples="""
    backstay admit --root-key recovery.txt
    backstay admit /mnt/backups --root-key recovery.txt --writer control-plane-2
    backstay admit /mnt/backups --root-key recovery.txt --maintainer
    """,
    changes=True,
)
@kits_option
@click.option(
    "--writer",
    default="",
    metavar="LABEL",
    help="The name of this host in the repository. Default: the hostname, or HOSTNAME-maintainer with --maintainer.",
)
@switch_option(
    "--maintainer",
    help="Create a maintenance key, which allows this host to delete backups with `backstay retention` or `backstay "
    "run --identity`. The key is not used to take backups.",
)
@copies_argument()
def admit(call: RepositoryCall, *, root_key: tuple[Path, ...], writer: str, maintainer: bool) -> int:
    """Create signing keys for this host in --state-dir and register them as trusted in every repository, or only in REPO. The
    command reads the recovery kit (--root-key) but does not save any secrets from it. The exit status is 3 if a repository was
    skipped.

    Each host signs its backups with a separate key, so you can revoke one host (`backstay revoke`) without affecting the
    others. On a revoked host, this command creates a new key. If you have used `backstay maintainers` to restrict which hosts
    may delete backups, add --maintainer to give this host that permission.

    The command also checks for data loss by comparing the last backup of each decommissioned host with later backups.
    It does so even if this host is already trusted. Such a backup is kept until it has been compared, and can then
    expire if no data was lost.
    """
    copies = call.all_copies()
    label = require_label(writer) if writer else _label_in_all(call, copies, is_maintainer=maintainer)

    def work(place: RepositoryPlace, kit: KitFile) -> KeyCommandResult:
        state = place.state.maintainer if maintainer else place.state
        known = admitted_writer(place.repository, state)
        if known is not None and writer not in ("", known.label):
            raise errors.TargetExists(
                f"the repository already trusts this host's key under the name `{known.label}`",
                where=place.repository.store.location,
                next_step="no action is needed, because this host can already sign with this key",
            )
        admitted = known or _admit(call, place, state, kit, label, may_number=not writer, is_maintainer=maintainer)
        released = () if call.dry_run or maintainer else _inherit(call, copies, place.name, kit)
        if known is not None:
            text = f"This host is already trusted as {known.label}" + ("" if released else "; no changes were made")
            return KeyCommandResult(
                {"label": known.label, "key": known.key, "released": [*released], "changed": bool(released)}, text
            )
        key = None if call.dry_run else admitted.key
        word = "Would admit" if call.dry_run else "Admitted"
        return KeyCommandResult(
            {"label": admitted.label, "key": key, "released": [*released], "changed": not call.dry_run},
            f"{word} {admitted.label}; its key is stored in {state.original.directory}",
        )

    return show_outcomes(call, copies, call.change_trust(root_key, work, copies))


def _label_in_all(call: RepositoryCall, copies: AllCopies, *, is_maintainer: bool) -> str:
    """Choose the name (label) under which the repositories list this host. If the host already has a label in one
    repository, reuse it. Otherwise, pick a label that no repository uses, because `revoke NAME` could revoke both hosts
    if two shared a label.
    """
    usual = require_label((socket.gethostname() or "this host") + ("-maintainer" if is_maintainer else ""))
    taken: set[str] = set()

    def own_writer(place: RepositoryPlace) -> TrustedWriter | None:
        taken.update(writer.label for writer in place.repository.trust.writers)
        return admitted_writer(place.repository, place.state.maintainer if is_maintainer else place.state)

    if own := next(filter(None, copies.run_in_repositories(own_writer).values()), None):
        return own.label
    if usual in taken:
        revoke = suggest(OWN, "backstay revoke {} --root-key KIT", usual)
        if call.location:
            revoke = suggest(OWN, "backstay revoke {} {} --root-key KIT", call.name, usual)
        call.reporting.note(
            f"the repository already has another key named `{usual}`. If you have lost that key and have not revoked "
            f"it yet, run `{revoke}`, where KIT is your recovery kit"
        )
    return free_label(usual, taken)


def _admit(
    call: RepositoryCall,
    place: RepositoryPlace,
    state: WriterState,
    kit: KitFile,
    label: str,
    *,
    may_number: bool,
    is_maintainer: bool,
) -> TrustedWriter:
    opened = place.repository
    plan = plan_admission(opened, label, may_number=may_number, is_maintainer=is_maintainer, entropy=os.urandom)
    if not call.dry_run:
        put_key(opened, state, kit.keys.root, plan, now=call.now(), entropy=os.urandom)
        state.pin(opened.description.root)
    return plan.writer


def _inherit(call: RepositoryCall, copies: AllCopies, name: str, kit: KitFile) -> tuple[str, ...]:
    location = copies.location_of(name)
    access = copies.access_to(name)
    released = inherit_backups(location, access, kit, call.clock, call.reporting, call.reporting.watch())
    for backup in released:
        call.reporting.note(
            f"{backup} can now expire, because a comparison with a later backup showed that no data was lost"
        )
    return released
