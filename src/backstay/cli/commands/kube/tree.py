"""The `backstay kube tree` command, which shows the key hierarchy with key counts and sizes."""

from typing import Any

import click

from backstay.cli.commands.keys import report_no_keys
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.cli.output.tables import TreeRow, tree_text
lazy from backstay.kube import key_counts
lazy from backstay.kube.key_counts import Branch
lazy from backstay.sources import Selection
lazy from backstay.text.values import size_text

_ALL_LEVELS = 64


@own_command(
    examples="""
    backstay kube tree backup.db
    backstay kube tree backup.db /registry/pods/ --depth 3
    backstay kube tree /var/lib/etcd --depth 1
    backstay kube tree live -o json
    """
)
@kube_options
@click.option(
    "--depth",
    type=click.IntRange(0, _ALL_LEVELS),
    default=2,
    show_default=True,
    help="Show this many levels of the key hierarchy.",
)
@click.option("--names", is_flag=True, help="Show all levels, down to individual object names.")
@source_argument()
@click.argument("selection", required=False, default="", metavar="[PREFIX|GLOB]")
def tree(call: Call, *, source: str, selection: str, depth: int, names: bool, kube: KubeSettings) -> None:
    """Show the keys in SOURCE as a tree, with the key count and total value size of each node.

    PREFIX selects keys in the same way as in `backstay keys`. With -o json, each node has a `path` field and lists its
    children in `below`.
    """
    with kube.open(source, call.reporting) as objects:
        with call.reporting.waiting("counting"):
            entries = objects.source.keys(Selection.parse(selection), objects.settings.at)
            root = key_counts.tree(entries, _ALL_LEVELS if names else depth)
        if not root.keys:
            report_no_keys(objects.source, selection, objects.settings.at, call.reporting)
    branches = list(root.children.values())
    call.show(
        [_tree_row_plain(branch, "") for branch in branches],
        lambda: tree_text(("KEY", "KEYS", "BYTES"), [_tree_row(branch) for branch in branches]),
    )


def _tree_row(branch: Branch) -> TreeRow:
    cells = (branch.keys, size_text(branch.value_bytes))
    return TreeRow(branch.name, cells, tuple(_tree_row(child) for child in branch.children.values()))


def _tree_row_plain(branch: Branch, above: str) -> dict[str, Any]:
    path = f"{above}/{branch.name}" if above else branch.name
    facts: dict[str, Any] = {"path": path, "keys": branch.keys, "value_bytes": branch.value_bytes}
    if branch.children:
        facts["below"] = [_tree_row_plain(child, path) for child in branch.children.values()]
    return facts
