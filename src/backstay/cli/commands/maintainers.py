"""The `backstay maintainers` command, which sets the hosts that are allowed to delete old backups."""

import os
from collections.abc import Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.cli.grammar import SwitchOption
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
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
    backstay maintainers /mnt/backups vault-maintainer --root-key recovery.txt
    """,
    changes=True,
)
@click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A file containing the recovery kit or just its root key.",
)
# This option is accepted but has no effect.
@click.option("--hosts-upgraded", cls=SwitchOption, hidden=True, expose_value=False)
@click.argument("writers", metavar="[WRITER]...", nargs=-1)
def maintainers(call: RepositoryCall, *, writers: tuple[str, ...], root_key: Path | None) -> None:
    """Set the maintenance hosts for REPO, which are allowed to delete old backups and run `hold remove`. Each WRITER is the name or
    key of a host.

    Once maintenance hosts are set, backstay rejects deletions by other hosts. Permissions in the storage backend are
    not changed. Without WRITER, the command lists the permissions of each host. Until you set a maintenance host, every
    host is allowed to maintain REPO.
    """
    with call.opened() as opened:
        trusted = [writer for writer in opened.trust.writers if writer.revoked is None]
        if not writers:
            call.show([_writer_plain(writer) for writer in trusted], lambda: _writers_table(trusted))
            return
        if root_key is None:
            raise errors.Usage(
                "the root key is required to set which hosts may delete old backups",
                where="--root-key",
                next_step="add --root-key FILE, where FILE is the recovery kit that was created with the repository",
            )
        root = read_kit_file(root_key).keys.root
        require_root(opened, root)
        after = with_maintainers(read_catalogue(opened), opened.trust.writers, _keys(opened, trusted, writers))
        if not call.dry_run:
            countersign(opened, root, now=call.now(), entropy=os.urandom)
            put_trust(opened, root, now=call.now(), writers=after)
            remember_trust(call.access, opened)
    left = [writer for writer in after if writer.revoked is None]
    call.show(
        {
            "writers": [_writer_plain(writer) for writer in left],
            "upgrade_first": [],
            "changed": not call.dry_run,
        },
        lambda: _maintainers_text(left, dry_run=call.dry_run),
    )


def _keys(repository: Repository, trusted: Sequence[TrustedWriter], wanted: Sequence[str]) -> set[str]:
    """Return the signing keys of the hosts in `wanted`. Raise `Usage` unless each name matches exactly one trusted host."""
    found = set()
    for name in wanted:
        own = [writer.key for writer in trusted if name in (writer.label, writer.key)]
        if len(own) != 1:
            known = ", ".join(writer.label for writer in trusted)
            raise errors.Usage(
                f"`{name}` must match exactly one of the repository's trusted hosts, but it matches {len(own)}",
                next_step=f"specify the name or key of one of these hosts: {known}",
            )
        found.add(own[0])
    return found


def _writer_plain(writer: TrustedWriter) -> dict[str, Plain]:
    return {"label": writer.label, "key": writer.key, "maintains": writer.maintains}


def _writers_table(writers: Sequence[TrustedWriter]) -> str:
    rows = [(writer.label, "backup, maintenance" if writer.maintains else "backup", writer.key) for writer in writers]
    return columns(("WRITER", "ROLES", "KEY"), rows)


def _maintainers_text(writers: Sequence[TrustedWriter], *, dry_run: bool) -> str:
    heading = "The roles would be:" if dry_run else "The roles are now:"
    return f"{heading}\n\n{_writers_table(writers)}"
