"""The `backstay hashkv` command, which prints the hash of all keys at a revision in the same format as etcd's tools."""

import re
from pathlib import Path
from typing import Any

import click

from backstay.cli.command_groups import etcd_command
from backstay.cli.options.packed_snapshots import downloading, report_opening_findings, unpacking_options
from backstay.cli.options.shared import EtcdFormat, etcd_output_option, reporting_options
from backstay.cli.output import etcd_tables
from backstay.cli.output.json_yaml import etcd_json
from backstay.cli.output.reporter import Reporting
from backstay.formats.hashkv import HashKV, rule_of
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import Unpacking, open_store
from backstay.text.values import Revision
lazy from backstay.cli.output.json_yaml import yaml_text

DEFAULT_RELEASE = "3.7"
_HASHKV_HEADER = ("HASH", "HASH REVISION", "COMPACT REVISION")
_RELEASE = re.compile(r"3\.\d+(?:\.\d+)?")


def _release(ctx: click.Context, param: click.Parameter, value: str) -> str:
    if not _RELEASE.fullmatch(value):
        raise click.BadParameter(f"{value!r} is not a valid etcd version, such as 3.5 or 3.4.23", ctx, param)
    return value


@etcd_command(
    failure=1,
    bad_arguments=1,
    examples="""
    backstay hashkv backup.db
    backstay hashkv backup.db --rev 4711 -w json
    # match etcd 3.5.1, which computes the hash differently
    backstay hashkv backup.db --as 3.5.1
    backstay hashkv /var/lib/etcd
    """,
)
@etcd_output_option()
@reporting_options
@click.option("--rev", "revision", type=int, default=0, help="The revision to hash. Default: the latest.")
@click.option(
    "--as",
    "release",
    default=DEFAULT_RELEASE,
    callback=_release,
    metavar="RELEASE",
    help=f"Compute the hash the way this etcd version does. Default: {DEFAULT_RELEASE}.",
)
@unpacking_options
@click.argument("file", type=click.Path(readable=False), metavar="FILE")
@downloading("file", chooses=True)
def hashkv(
    *, file: Path, revision: int, release: str, unpacking: Unpacking, output: EtcdFormat, reporting: Reporting
) -> None:
    """Print the HashKV checksum of FILE (a snapshot, database or data directory) at a revision.

    etcd members use HashKV to check that their data is consistent. Two hashes are comparable only if they have the same revision
    and the same compact revision. FILE is not modified.
    """
    with open_store(file, refuse_in_use=False, unpacking=unpacking) as store:
        report_opening_findings(store, reporting)
        with reporting.waiting("hashing"):
            answer = hash_kv_of(store, Revision(revision), rule_of(release))
    click.echo(_hashkv_text(answer, output))


def _hashkv_text(answer: HashKV, output: EtcdFormat) -> str:
    """Format a HashKV result in one of etcdutl's output formats."""
    values: list[Any] = [answer.hash, answer.revision, answer.compact_revision]
    named = dict(zip(("hash", "hashRevision", "compactRevision"), values, strict=True))
    if output is EtcdFormat.JSON:
        return etcd_json(named)
    if output is EtcdFormat.YAML:
        return yaml_text(named)
    if output is EtcdFormat.FIELDS:
        return etcd_tables.fields(list(zip(("Hash", "Hash revision", "Compact revision"), values, strict=True)))
    if output is EtcdFormat.TABLE:
        return etcd_tables.table(_HASHKV_HEADER, [values], etcd_tables.TableStyle.BOX)
    return etcd_tables.simple(values)
