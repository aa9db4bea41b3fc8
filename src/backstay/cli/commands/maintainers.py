"""`backstay maintainers`: choose which hosts may delete old backups."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.repository.document_fields import FORMAT_1
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.write_offs import countersign
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust, require_root, with_maintainers
from backstay.resolve.kits import read_kit_file
from backstay.resolve.repositories import remember_trust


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
@click.argument("writers", metavar="[WRITER]...", nargs=-1)
def maintainers(call: RepositoryCall, *, writers: tuple[str, ...], root_key: Path | None, hosts_upgraded: bool) -> None:
    """Choose the hosts that may maintain REPO: delete old backups, and run `hold remove`. Each WRITER is the name or key of one
    such host.

    backstay then refuses deletions by other hosts; the storage's permissions do not change. Without a WRITER, the command lists
    each host's rights. Until you name a maintainer, every host may maintain REPO.

    Once a repository of format 1 has a maintainer, backstay 0.1.0 may be unable to use it. So the first time, the command lists
    all hosts that write to it, and changes nothing until you confirm with --hosts-upgraded that they are upgraded. Also upgrade
    the hosts that copy it or only restore from it.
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
        root = read_kit_file(root_key).keys.root
        require_root(opened, root)
        after = with_maintainers(read_catalogue(opened), opened.trust.writers, _keys(opened, trusted, writers))
        may_have_old_hosts = opened.format == FORMAT_1 and not opened.trust.has_roles
        hosts = [writer.label for writer in trusted] if may_have_old_hosts else []
        if hosts and not (hosts_upgraded or call.dry_run):
            raise errors.HOSTS_NOT_UPGRADED.error(
                f"nothing was changed, because these hosts may run an old release of backstay: {', '.join(hosts)}",
                where=call.location,
                why="backstay 0.1.0 may be unable to use a repository after `backstay maintainers` has changed it",
            )
        if not call.dry_run:
            require_root(opened, root)
            countersign(opened, root, now=call.now(), entropy=os.urandom)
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
                f"`{name}` must match exactly one trusted host of the repository, but matches {len(own)}",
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
