"""Which hosts may write to a repository: `backstay admit`, `backstay revoke` and `backstay maintainers`.

Each host signs with its own key. These commands change the list of trusted keys, so they need the root key.
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.assembly.repositories import read_root_key, remember_trust
from backstay.cli.options.repository import RepositoryCall, repository_command, root_key_option
from backstay.cli.options.shared import switch_option
from backstay.cli.render.plain import Plain
from backstay.cli.render.tables import columns
from backstay.cli.repository.backups import spans_plain, spans_table
from backstay.cli.repository.rendering import time_plain
from backstay.jobs.backup.signing_keys import plan_admission, put_key
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository
from backstay.repository.trust.changing import Revocation, plan_revocation, put_trust, require_root, with_maintainers
from backstay.repository.trust.documents import TrustedWriter, require_label
from backstay.repository.trust.revocation import ArchiveLoss, archive_loss, put_revocation
from backstay.suggest import suggest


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
    "--writer", default="", metavar="LABEL", help="The name of this host in the repository; unless given, the hostname."
)
@switch_option(
    "--maintainer", help="Create a separate key for maintenance; `run --identity` and `retention` sign with it."
)
def admit(call: RepositoryCall, *, root_key: Path, writer: str, maintainer: bool) -> None:
    """Create a key for this host, keep it in --state-dir, and make REPO trust it. The root key is used once and not
    stored.

    Each host signs its backups with its own key, so that you can revoke one host (`backstay revoke`) and keep the
    others. A revoked host gets a new key. After you have named maintainers with `backstay maintainers`, a key without
    --maintainer can only add backups.
    """
    root = read_root_key(root_key)
    label = require_label(writer or (socket.gethostname() or "this host") + ("-maintainer" if maintainer else ""))
    with call.opened() as opened:
        state = call.state(opened)
        state = state.maintainer if maintainer else state
        plan = plan_admission(opened, state, label, may_number=not writer, is_maintainer=maintainer, entropy=os.urandom)
        if plan.writer.label != label:
            call.reporting.note(
                f"the repository has another key with the name `{label}`; if it was lost: "
                f"`{suggest('backstay revoke REPO {} --root-key KIT', label)}`"
            )
        if not call.dry_run:
            put_key(opened, state, root, plan, now=call.now(), entropy=os.urandom)
            remember_trust(call.access, opened)
            state.pin(opened.description.root)
    word, admitted = "Would admit" if call.dry_run else "Admitted", plan.writer
    call.show(
        {"label": admitted.label, "key": None if call.dry_run else admitted.key, "changed": not call.dry_run},
        lambda: f"{word} {admitted.label}; its key is kept in {state.directory}",
    )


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
    metavar="POINT",
    help="The id of the first backup that is no longer trusted; may be repeated, for ids with another text before the `-`.",
)
@click.argument("writer")
def revoke(call: RepositoryCall, *, writer: str, since: tuple[str, ...], root_key: Path) -> None:
    """Stop trusting WRITER, a host by its label or key. Its earlier backups and archived changes stay valid.
    With --from, only the backups before the named one stay valid, and the changes that these have taken over.

    Backups that are not trusted any more are not listed and not restored; their objects stay as evidence. Backups of
    other hosts stay. Run it with --dry-run first: that lists the backups and the times that would be lost.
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
                next_step="copy the full id from `backstay list REPO`"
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
        parts.append(columns(("POINT", "TIME", "CLUSTER"), rows))
    if loss.spans:
        parts += ["The archive loses these times, or a part of them:", spans_table(loss.spans)]
    if not loss.is_known:
        parts.append(
            f"The archive loses all changes that {plan.writer.label} has stored, unless a trusted backup has taken them over. "
            "To see the times, add --identity FILE to a dry run."
        )
    return "\n\n".join(parts)


@repository_command(
    examples="""
    backstay maintainers /mnt/backups
    backstay maintainers /mnt/backups vault-maintainer --root-key recovery.txt --dry-run
    backstay maintainers /mnt/backups vault-maintainer --root-key recovery.txt --hosts-upgraded
    """,
    changes=True,
)
@click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A file with the recovery kit, or only with the root key.",
)
@switch_option(
    "--hosts-upgraded", help="Confirm that every host that uses REPO runs a release that supports maintainers."
)
@click.argument("writers", metavar="WRITER", nargs=-1)
def maintainers(call: RepositoryCall, *, writers: tuple[str, ...], root_key: Path | None, hosts_upgraded: bool) -> None:
    """Allow only these WRITERs, by label or key, to maintain REPO: to mark and delete old backups, and to end
    protections. All other hosts can only add backups.

    After that, a stolen key of another host cannot delete anything. What was done before stays valid. Without a
    WRITER, the command lists who may do what. While nobody is named, every host maintains.

    Hosts with an older release of backstay cannot use REPO afterwards. The first time, the command names them and
    changes nothing until you add --hosts-upgraded. Copies of REPO, and hosts that only restore, count too.
    """
    with call.opened() as opened:
        trusted = [writer for writer in opened.trust.writers if writer.revoked is None]
        if not writers:
            call.show([_writer_plain(writer) for writer in trusted], lambda: _writers_table(trusted))
            return
        if root_key is None:
            raise errors.USAGE.error(
                "to choose which hosts may delete old backups, you need the root key",
                where="--root-key",
                next_step="add --root-key FILE; FILE is the recovery kit that was made together with the repository",
            )
        root = read_root_key(root_key)
        require_root(opened, root)
        after = with_maintainers(read_catalogue(opened), opened.trust.writers, _keys(opened, trusted, writers))
        hosts = [] if opened.trust.has_roles else [writer.label for writer in trusted]
        if hosts and not (hosts_upgraded or call.dry_run):
            raise errors.HOSTS_NOT_UPGRADED.error(
                f"nothing was changed, because these hosts may run an old release of backstay: {', '.join(hosts)}",
                where=call.location,
                why="old releases cannot use a repository after `backstay maintainers` has changed it",
            )
        if not call.dry_run:
            put_trust(opened, root, now=call.now(), writers=after)
            remember_trust(call.access, opened)
    left = [writer for writer in after if writer.revoked is None]
    call.show(
        {
            "writers": [_writer_plain(writer) for writer in left],
            "upgrade_first": list(hosts),
            "changed": not call.dry_run,
        },
        lambda: _maintainers_text(left, hosts, dry_run=call.dry_run),
    )


def _keys(repository: Repository, trusted: Sequence[TrustedWriter], wanted: Sequence[str]) -> set[str]:
    """The keys of the named writers. Raises `USAGE`."""
    found = set()
    for name in wanted:
        own = [writer.key for writer in trusted if name in (writer.label, writer.key)]
        if len(own) != 1:
            known = ", ".join(writer.label for writer in trusted)
            raise errors.USAGE.error(
                f"the repository has {f'{len(own)} trusted hosts' if own else 'no trusted host'} with the name or key `{name}`",
                next_step=f"give the name or key of one of these hosts: {known}",
            )
        found.add(own[0])
    return found


def _writer_plain(writer: TrustedWriter) -> dict[str, Plain]:
    return {"label": writer.label, "key": writer.key, "maintains": writer.maintains}


def _writers_table(writers: Sequence[TrustedWriter]) -> str:
    rows = [(writer.label, "backs up, maintains" if writer.maintains else "backs up", writer.key) for writer in writers]
    return columns(("WRITER", "MAY", "KEY"), rows)


def _maintainers_text(writers: Sequence[TrustedWriter], hosts: Sequence[str], *, dry_run: bool) -> str:
    lines = ["The roles would be:" if dry_run else "The roles are now:", "", _writers_table(writers)]
    if hosts and dry_run:
        lines += ["", f"First upgrade these hosts to a release that supports maintainers: {', '.join(hosts)}"]
    return "\n".join(lines)
