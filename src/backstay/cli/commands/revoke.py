"""`backstay revoke`: stop trusting a host, from a given backup on."""

from __future__ import annotations

import os
import re
from pathlib import Path

import click

from backstay import errors
from backstay.cli.options.repository import RepositoryCall, repository_command, root_key_option
from backstay.cli.output.archive_spans import spans_plain, spans_table
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.errors.suggest import advice
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.revocation import ArchiveLoss, archive_loss, put_revocation
from backstay.repository.trust.update import Revocation, plan_revocation, require_root
from backstay.resolve.repositories import read_root_key, remember_trust

_POINT = re.compile(r"([0-9a-f]{16})-([1-9][0-9]{0,15})")


@repository_command(
    examples="""
    backstay revoke /mnt/backups control-plane-2 --root-key recovery.txt --dry-run
    backstay revoke s3://bucket/etcd control-plane-2 --from 5d1c9f3a77e2b014-118 --root-key recovery.txt
    """,
    changes=True,
)
@root_key_option
@click.option(
    "--from",
    "since",
    multiple=True,
    metavar="BACKUP",
    help="The id of the first backup that is no longer trusted. Ids have the form SERIES-NUMBER; if the host wrote several "
    "series, repeat the option for each.",
)
@click.argument("writer")
def revoke(call: RepositoryCall, *, writer: str, since: tuple[str, ...], root_key: Path) -> None:
    """Stop trusting a host. WRITER is its name in REPO, or its key. What the host has stored so far stays valid, unless you add
    --from BACKUP. With that option, you lose BACKUP, WRITER's later backups, and the changes that only WRITER has
    archived. The files stay as evidence. Backups of other hosts stay valid. Use --dry-run first: it
    lists the backups that you could no longer restore; with --identity, also the periods of the archive.
    """
    root = read_root_key(root_key)
    with call.opened() as opened:
        require_root(opened, root)
        found = _writer(opened, writer)
        catalogue = read_catalogue(opened)
        plan = plan_revocation(catalogue, found, _first_revoked(since))
        loss = archive_loss(opened, catalogue, plan.writer) if since else ArchiveLoss()
        if not call.dry_run:
            put_revocation(opened, root, plan.writer, keeps_batches=not since, now=call.now(), entropy=os.urandom)
            remember_trust(call.access, opened)
    call.show(_revoked_plain(plan, loss, call.dry_run), lambda: _revoked_text(plan, loss, call.dry_run))
    call.note_other_copies()


def _writer(repository: Repository, wanted: str) -> TrustedWriter:
    found = [writer for writer in repository.trust.writers if wanted in (writer.label, writer.key)]
    if len(found) != 1:
        known = ", ".join(writer.label for writer in repository.trust.writers)
        raise errors.USAGE.error(
            f"the repository has {f'{len(found)} hosts' if found else 'no host'} with the name or key `{wanted}`",
            next_step=f"give the name or key of one of these hosts: {known}",
        )
    return found[0]


def _first_revoked(since: tuple[str, ...]) -> dict[str, int]:
    positions: dict[str, int] = {}
    for text in since:
        found = _POINT.fullmatch(text)
        if found is None or found[1] in positions:
            raise errors.USAGE.error(
                f"`{text}` is not the full id of a backup"
                if found is None
                else f"--from was given twice for ids that begin with {found[1]}",
                where="--from",
                next_step=advice("copy the full id from `backstay list REPO`")
                if found is None
                else "with --from, give only the id of the oldest of these backups",
            )
        positions[found[1]] = int(found[2])
    return positions


def _revoked_plain(plan: Revocation, loss: ArchiveLoss, dry_run: bool) -> dict[str, Plain]:
    return {
        "writer": plan.writer.label,
        "key": plan.writer.key,
        "revoked": dict(plan.writer.revoked or {}),
        "disbelieved": [manifest.id for manifest in plan.ignored],
        "archive_lost": [*spans_plain(loss.spans)] if loss.is_known else None,
        "changed": not dry_run,
    }


def _revoked_text(plan: Revocation, loss: ArchiveLoss, dry_run: bool) -> str:
    word = "Would revoke" if dry_run else "Revoked"
    parts = [f"{word} {plan.writer.label}; {len(plan.ignored)} backups are no longer trusted"]
    if plan.ignored:
        rows = [(point.id, time_plain(point.time), point.cluster) for point in plan.ignored]
        parts.append(columns(("BACKUP", "TIME", "CLUSTER"), rows))
    if loss.spans:
        parts += ["The archive loses these times, or a part of them:", spans_table(loss.spans)]
    if not loss.is_known:
        parts.append(
            f"The archive loses all changes that {plan.writer.label} has stored, unless a trusted backup includes them. "
            "To see the times, add --identity FILE to a dry run."
        )
    return "\n\n".join(parts)
