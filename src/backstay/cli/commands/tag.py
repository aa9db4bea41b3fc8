"""`backstay tag`: add a tag to a backup."""

from __future__ import annotations

import os

import click

from backstay.cli.options.repository import RepositoryCall, cluster_option, repository_command
from backstay.cli.output.backups import time_plain
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.tags import put_tag, require_tag
from backstay.repository.points.selection import choose_point


@repository_command(
    examples="""
    backstay tag /mnt/backups latest before-upgrade
    backstay tag /mnt/backups 2026-11-25T00:10 last-good
    backstay restore /mnt/backups --at last-good --to restored.db --identity operator.key
    """,
    changes=True,
)
@cluster_option
@click.argument("point")
@click.argument("tag")
def add_tag(call: RepositoryCall, *, point: str, tag: str, cluster: str) -> None:
    """Add the word TAG to a backup, so that `--at TAG` finds it. POINT names the backup, in any form that `--at` accepts.

    Tags are not encrypted: everybody with access to the storage can read them. If several backups have the same tag, `--at` takes
    the newest. A tag does not protect a backup from deletion: use `backstay hold add`.
    """
    require_tag(tag)
    with call.opened() as opened:
        points = read_catalogue(opened).require_sound().of_cluster(cluster)
        chosen = choose_point(opened, points, point)
        if not call.dry_run:
            key = call.state(opened).signing_key()
            put_tag(opened, [chosen], tag, key, now=call.now(), entropy=os.urandom)
    word = "Would tag" if call.dry_run else "Tagged"
    call.show(
        {"tag": tag, "point": chosen.id, "time": time_plain(chosen.time), "changed": not call.dry_run},
        lambda: f"{word} {chosen.id} of {time_plain(chosen.time)} as {tag}",
    )
