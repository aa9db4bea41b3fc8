"""The `backstay revoke` command, which revokes a host's signing key. It can also invalidate that host's backups,
starting from a given backup.
"""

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
from backstay.cli.output.copies import KeyCommandResult, show_outcomes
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
    help="The ID of the first backup to stop trusting, in the form LINEAGE-NUMBER. If the host's backups belong to "
    "several lineages (chains of consecutive backups), repeat this option for each lineage.",
)
@copies_argument(most_following=1)
@click.argument("writer")
def revoke(call: RepositoryCall, *, writer: str, since: tuple[str, ...], root_key: tuple[Path, ...]) -> int:
    """Revoke a host's signing key in every repository, or only in REPO. WRITER is the host's name or key. The exit status is 3 if a
    repository was skipped.

    The host's existing backups remain valid unless you specify --from BACKUP. That option invalidates BACKUP, all later backups
    from WRITER, and any changes that only WRITER has archived; the files are kept as evidence. Backups from other hosts are not
    affected. Use --dry-run first to list the backups and the archived periods that you would no longer be able to restore.
    """
    copies = call.all_copies()
    _first_revoked(since)
    backups = _find(copies, since) if since and not call.location else []
    known: set[str] = set()

    def work(place: RepositoryPlace, kit: KitFile) -> KeyCommandResult | None:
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
        return KeyCommandResult(_revoked_plain(plan, loss, call.dry_run), _revoked_text(plan, loss, call.dry_run))

    outcomes = {name: outcome for name, outcome in call.change_trust(root_key, work, copies).items() if outcome}
    if not outcomes:
        raise next(iter(copies.failures.values()), None) or _not_one_host(0, writer, known)
    for name in copies.repository_names:
        if name not in outcomes and name not in copies.failures:
            call.reporting.warn(f"{name} was not changed, because it has no host with the name or key `{writer}`")
    call.note_other_copies()
    return show_outcomes(call, copies, outcomes)


def _not_one_host(count: int, wanted: str, known: Iterable[str]) -> errors.BackstayError:
    return errors.Usage(
        f"the repository has {f'{count} hosts' if count else 'no host'} with the name or key `{wanted}`",
        next_step=f"specify the name or key of one of these hosts: {', '.join(sorted(known))}",
    )


def _signed_backups(place: RepositoryPlace) -> list[Manifest]:
    """Return the backup manifests in a repository, including those signed by hosts that are already revoked. The user
    may be rerunning the command because another repository was unavailable the first time, and the backup that they
    specify must still be found.
    """
    manifests = (one for lineage in place.catalogue.lineages for one in (*lineage.manifests, *lineage.ignored))
    return [manifest for manifest in manifests if manifest.kind == BACKUP]


def _find(copies: AllCopies, ids: Sequence[str]) -> list[Manifest]:
    known = {one.id: one for backups in copies.run_in_repositories(_signed_backups).values() for one in backups}
    for wanted in ids:
        if wanted not in known:
            raise copies.not_found(wanted)
    return [known[wanted] for wanted in ids]


def _id_in(place: RepositoryPlace, backup: Manifest, writer: str) -> str:
    """Return the ID under which the repository `place` stores `backup`, which is the first backup that the revocation
    invalidates.

    Raise `PointNotFound` if the repository does not contain that backup, because it is then unknown which of its
    backups to invalidate.
    """
    for own in _signed_backups(place):
        if (own.cluster, own.time) == (backup.cluster, backup.time):
            return own.id
    command = suggest(OWN, "backstay revoke {} {} --from BACKUP --root-key KIT", place.name, writer)
    raise errors.PointNotFound(
        f"the repository does not contain a copy of {backup.id}",
        next_step=f"specify the first suspect backup in that repository with `{command}`",
    )


def _first_revoked(since: Iterable[str]) -> dict[str, int]:
    positions: dict[str, int] = {}
    for text in since:
        found = _POINT.fullmatch(text)
        if found is None or found[1] in positions:
            raise errors.Usage(
                f"`{text}` is not a full backup ID"
                if found is None
                else f"--from was specified twice for the same chain of backups (IDs that start with {found[1]})",
                where="--from",
                next_step=advice("copy the full ID from `backstay list REPO`")
                if found is None
                else "specify --from only once for each chain of backups, using the ID of the oldest backup that you "
                "no longer trust",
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
        parts += ["All or part of these periods will be lost from the change archive:", spans_table(loss.spans)]
    if not loss.is_known:
        parts.append(
            f"Changes that {plan.writer.label} archived will be restorable only if they are also in a trusted backup. "
            "To see the affected periods, use --dry-run with --identity FILE."
        )
    return "\n\n".join(parts)
