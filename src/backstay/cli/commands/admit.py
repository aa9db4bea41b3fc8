"""`backstay admit`: allow this host to write to a repository."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create.signing_keys import admitted_writer, plan_admission, put_key
from backstay.cli.options.repository import RepositoryCall, repository_command, root_key_option
from backstay.cli.options.shared import switch_option
from backstay.errors.suggest import OWN, suggest
from backstay.repository.trust.documents import require_label
from backstay.resolve.inherited_backup import inherit_backups
from backstay.resolve.repositories import read_root_key, remember_trust


@repository_command(
    examples="""
    backstay admit s3://bucket/etcd --root-key recovery.txt
    backstay admit /mnt/backups --root-key recovery.txt --writer control-plane-2
    backstay admit /mnt/backups --root-key recovery.txt --maintainer
    """,
    changes=True,
)
@root_key_option
@click.option(
    "--writer",
    default="",
    metavar="LABEL",
    help="The name of this host in the repository. Default: the hostname, or HOSTNAME-maintainer with --maintainer.",
)
@switch_option(
    "--maintainer",
    help="Create a key for deleting backups (`retention`, `run --identity`). `backup` does not use this key.",
)
def admit(call: RepositoryCall, *, root_key: Path, writer: str, maintainer: bool) -> None:
    """Create a signing key for this host, keep it in --state-dir, and make REPO trust it. The command reads the recovery kit
    (--root-key), but saves no secret from it.

    Each host signs its backups with its own key, so that you can revoke one host (`backstay revoke`) and keep the others. On a
    revoked host, this command creates a new key. If `backstay maintainers` has limited who may delete backups, this command grants
    that right only with --maintainer.

    The last backup of a host that is gone does not expire by itself. This command compares it with the later backups, and releases
    it if they continue it. It does so on a host that is already admitted, too.
    """
    root = read_root_key(root_key)
    label = require_label(writer or (socket.gethostname() or "this host") + ("-maintainer" if maintainer else ""))
    with call.opened() as opened:
        state = call.state(opened)
        state = state.maintainer if maintainer else state
        if (known := admitted_writer(opened, state)) is not None:
            if writer not in ("", known.label):
                raise errors.TARGET_EXISTS.error(
                    f"the repository already trusts the key of this host, with the name `{known.label}`",
                    where=opened.store.location,
                    next_step="nothing to do: this host can already sign with this key",
                )
            released = _inherit(call, root_key, maintainer=maintainer)
            text = f"This host is already admitted as {known.label}" + ("" if released else "; nothing was changed")
            call.show(
                {"label": known.label, "key": known.key, "released": [*released], "changed": bool(released)},
                lambda: text,
            )
            return
        plan = plan_admission(opened, label, may_number=not writer, is_maintainer=maintainer, entropy=os.urandom)
        if plan.writer.label != label:
            call.reporting.note(
                f"the repository already has another key with the name `{label}`; if that key is lost and not yet revoked, run "
                f"`{suggest(OWN, 'backstay revoke REPO {} --root-key KIT', label)}`, where KIT is your recovery kit"
            )
        if not call.dry_run:
            put_key(opened, state, root, plan, now=call.now(), entropy=os.urandom)
            remember_trust(call.access, opened)
            state.pin(opened.description.root)
    released = _inherit(call, root_key, maintainer=maintainer)
    word, admitted = "Would admit" if call.dry_run else "Admitted", plan.writer
    call.show(
        {
            "label": admitted.label,
            "key": None if call.dry_run else admitted.key,
            "released": [*released],
            "changed": not call.dry_run,
        },
        lambda: f"{word} {admitted.label}; its key is kept in {state.original.directory}",
    )


def _inherit(call: RepositoryCall, kit: Path, *, maintainer: bool) -> tuple[str, ...]:
    if call.dry_run or maintainer:
        return ()
    released = inherit_backups(call.location, call.access, kit, call.clock, call.reporting, call.reporting.watch())
    for name in released:
        call.reporting.note(f"a later backup continues {name}, which can now expire")
    return released
