"""`backstay revoke`: stop trusting a host, from a given backup on."""

import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, kits_option, repository_command
from backstay.cli.output.archive_spans import spans_plain, spans_table
from backstay.cli.output.backups import time_plain
from backstay.cli.output.copies import Outcome, show_outcomes
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.errors.suggest import OWN, advice, suggest
from backstay.jobs.backup.all_copies import AllCopies
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.trust.revocation import ArchiveLoss, archive_loss, put_revocation
from backstay.repository.trust.update import Revocation, plan_revocation
from backstay.resolve.kits import KitFile

_POINT = re.compile(r"([0-9a-f]{16})-([1-9][0-9]{0,15})")


@repository_command(
    examples="""
    backstay revoke control-plane-2 --root-key recovery.txt --dry-run
    backstay revoke s3://bucket/etcd control-plane-2 --from 5d1c9f3a77e2b014-118 --root-key recovery.txt
    """,
    changes=True,
)
@kits_option
@click.option(
    "--from",
    "since",
    multiple=True,
    metavar="BACKUP",
    help="The id of the first backup that is no longer trusted. Ids have the form SERIES-NUMBER; if the host wrote several "
    "series, repeat the option for each.",
)
@copies_argument(most_following=1)
@click.argument("writer")
def revoke(call: RepositoryCall, *, writer: str, since: tuple[str, ...], root_key: tuple[Path, ...]) -> int:
    """Stop trusting a host, in every copy or only in REPO. WRITER is its name, or its key. What the host has stored so far stays
    valid, unless you add --from BACKUP. With that option, you lose BACKUP, WRITER's later backups, and the changes that only WRITER
    has archived. The files stay as evidence. Backups of other hosts stay valid. Use --dry-run first: it lists the backups that you
    could no longer restore, and the periods of the archive. The exit status is 3 if a copy was left out.
    """
    copies = call.all_copies()
    _first_revoked(since)
    backups = _find(copies, since) if since and not call.location else []
    known: set[str] = set()

    def work(place: RepositoryPlace, kit: KitFile) -> Outcome | None:
        opened = place.repository
        known.update(one.label for one in opened.trust.writers)
        found = [one for one in opened.trust.writers if writer in (one.label, one.key)]
        if len(found) > 1:
            raise _not_one_host(len(found), writer, known)
        if not found:
            return None
        first = since if call.location else [_id_in(place, backup, writer) for backup in backups]
        plan = plan_revocation(place.catalogue, found[0], _first_revoked(first))
        loss = archive_loss(opened, place.catalogue, plan.writer) if since else ArchiveLoss()
        if not call.dry_run:
            root = kit.keys.root
            put_revocation(opened, root, plan.writer, keeps_batches=not since, now=call.now(), entropy=os.urandom)
        return Outcome(_revoked_plain(plan, loss, call.dry_run), _revoked_text(plan, loss, call.dry_run))

    outcomes = {name: outcome for name, outcome in call.change_trust(root_key, work, copies).items() if outcome}
    if not outcomes:
        raise next(iter(copies.failures.values()), None) or _not_one_host(0, writer, known)
    for name in copies.repository_names:
        if name not in outcomes and name not in copies.failures:
            call.reporting.warn(f"{name} has no host with the name or key `{writer}`, so nothing was changed there")
    call.note_other_copies()
    return show_outcomes(call, copies, outcomes)


def _not_one_host(count: int, wanted: str, known: Iterable[str]) -> errors.BackstayError:
    return errors.Usage(
        f"the repository has {f'{count} hosts' if count else 'no host'} with the name or key `{wanted}`",
        next_step=f"give the name or key of one of these hosts: {', '.join(sorted(known))}",
    )


def _signed_backups(place: RepositoryPlace) -> list[Manifest]:
    """Also those that are no longer trusted, because the command is repeated for a copy that was away."""
    manifests = (one for lineage in place.catalogue.lineages for one in (*lineage.manifests, *lineage.ignored))
    return [manifest for manifest in manifests if manifest.kind == BACKUP]


def _find(copies: AllCopies, ids: Sequence[str]) -> list[Manifest]:
    known = {one.id: one for backups in copies.run_in_repositories(_signed_backups).values() for one in backups}
    for wanted in ids:
        if wanted not in known:
            raise copies.not_found(wanted)
    return [known[wanted] for wanted in ids]


def _id_in(place: RepositoryPlace, backup: Manifest, writer: str) -> str:
    """The id of the copy of `backup` in `place`. Without it, nobody knows which backups are suspect there."""
    for own in _signed_backups(place):
        if (own.cluster, own.time) == (backup.cluster, backup.time):
            return own.id
    command = suggest(OWN, "backstay revoke {} {} --from BACKUP --root-key KIT", place.name, writer)
    raise errors.PointNotFound(
        f"it has no copy of {backup.id}", next_step=f"name its first suspect backup with `{command}`"
    )


def _first_revoked(since: Iterable[str]) -> dict[str, int]:
    positions: dict[str, int] = {}
    for text in since:
        found = _POINT.fullmatch(text)
        if found is None or found[1] in positions:
            raise errors.Usage(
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
