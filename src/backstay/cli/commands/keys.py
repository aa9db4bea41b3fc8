"""The `backstay keys` command, which lists the keys in a snapshot, data directory, running etcd or backup."""

import base64
import heapq
import itertools
import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import replace

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Format
from backstay.cli.options.sources import source_options
from backstay.cli.output.reporter import Reporting
from backstay.formats.mvcc import KeyValue
from backstay.resolve.sources import Sources
from backstay.sources import Entry, Selection, Source, key_bytes, key_text
from backstay.text.values import Revision
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.tables import Align, columns, printable
lazy from backstay.kube.decode import ObjectDecoder
lazy from backstay.kube.keys import Layout
lazy from backstay.kube.objects.inventory import beginnings
lazy from backstay.kube.redaction import redact
lazy from backstay.kube.release import OLDEST
lazy from backstay.sources.tombstones import DeletedKey, deleted_keys

_ROWS_AT_ONCE = 500
_SHOWN_BYTES = 60
type _Listed = Entry | DeletedKey | KeyValue


@own_command(
    examples="""
    backstay keys backup.db
    backstay keys backup.db /registry/secrets/
    backstay keys backup.db '/registry/*/production/*' --sizes
    backstay keys /var/lib/etcd /registry/ --count
    backstay keys backup.db /payments/ --deleted
    backstay keys backup.db --containing 10.21.3.1
    backstay keys backup.db /payments/ --values -o json
    backstay keys s3://bucket/etcd /registry/pods/ --at before-upgrade --identity operator.key
    backstay keys live /registry/pods/ --revision 120000 -o json
    """
)
@source_options
@click.option(
    "--revision",
    "--rev",
    type=click.IntRange(min=0),
    default=0,
    help="Read the keys as of this revision; 0 means the latest.",
)
@click.option("--count", is_flag=True, help="Print only the number of keys.")
@click.option(
    "--sizes",
    is_flag=True,
    help="Also show the size of each value in bytes (for `live`, this reads all values from etcd).",
)
@click.option("--deleted", is_flag=True, help="Also list deleted keys that etcd has not yet compacted.")
@click.option(
    "--values",
    is_flag=True,
    help="Also print the values, except for Secrets. With `-o json`, binary values are base64-encoded.",
)
@click.option(
    "--containing",
    default="",
    metavar="TEXT",
    help="List only keys whose values contain TEXT; Secrets are skipped.",
)
@click.option("--limit", type=click.IntRange(min=1), help="Stop after this many keys.")
@source_argument()
@click.argument("selection", required=False, default="", metavar="[PREFIX|GLOB]")
def keys(
    call: Call,
    *,
    source: str,
    selection: str,
    revision: int,
    count: bool,
    sizes: bool,
    deleted: bool,
    values: bool,
    containing: str,
    limit: int | None,
    sources: Sources,
) -> None:
    """List the keys in SOURCE, which can be a snapshot file, a data directory, `live` or a backup in a repository.

    A pattern that contains an asterisk is a GLOB and must match the whole key: `*` matches within one path segment, and `**`
    matches any text. Any other pattern is treated as a PREFIX. Non-printable bytes are written as `\\xNN`.
    """
    chosen, at = Selection.parse(selection), Revision(revision)
    if containing and (count or deleted):
        raise errors.Usage(
            f"--containing cannot be used with {'--count' if count else '--deleted'}",
            next_step="remove one of the two options",
        )
    with replace(sources, in_part=True).open(source, call.reporting, revision=revision) as opened:
        if count:
            with call.reporting.waiting("counting"):
                counts = opened.count(chosen, at, sizes=sizes)
            if not counts.keys:
                report_no_keys(opened, selection, at, call.reporting)
            answer: dict[str, Plain] = {"revision": at or opened.revision, "keys": counts.keys}
            if sizes:
                answer["value_bytes"] = counts.value_bytes
            call.show(answer, lambda: "  ".join(str(value) for name, value in answer.items() if name != "revision"))
            return
        found: Iterator[_Listed] = opened.items(chosen, at) if values else opened.keys(chosen, at, sizes=sizes)
        with call.reporting.waiting("reading"):
            if deleted:
                found = heapq.merge(found, deleted_keys(opened, chosen, at), key=lambda key_value: key_value.key)
            if containing:
                wanted = key_bytes(containing)
                hits = {item.key for item in opened.items(chosen, at) if wanted in item.value and not is_secret(item)}
                found = (key_value for key_value in found if key_value.key in hits)
            first = list(itertools.islice(found, 1))
        if not first:
            report_no_keys(opened, selection, at, call.reporting)
        entries = itertools.islice(itertools.chain(first, found), limit and min(limit, sys.maxsize))
        if call.output is Format.TABLE:
            _print_table(entries, sizes=sizes, values=values)
        else:
            call.show([_plain(entry) for entry in entries], str)


def report_no_keys(source: Source, selection: str, at: Revision, reporting: Reporting) -> None:
    """Report that no keys match `selection`, and list the key prefixes that exist in the source. Do nothing if
    `selection` or the source is empty.
    """
    if selection and (there := beginnings(source.keys(Selection(), at))):
        reporting.note(printable(f"no keys match `{selection}`; existing keys by prefix: {there}"))


def _print_table(entries: Iterable[_Listed], *, sizes: bool, values: bool) -> None:
    """Print the table in chunks so that output stops early if a consumer such as `head` closes the pipe."""
    header = ("MOD", "VERSION", *(("BYTES",) if sizes else ()), "KEY", *(("VALUE",) if values else ()))
    aligns = tuple(Align.LEFT if name in ("KEY", "VALUE") else Align.RIGHT for name in header)
    iterator = iter(entries)
    is_first = True
    while chunk := list(itertools.islice(iterator, _ROWS_AT_ONCE)):
        drawn = columns(header, [_row(entry, sizes=sizes, values=values) for entry in chunk], aligns=aligns)
        click.echo(drawn if is_first else drawn.partition("\n")[2])
        is_first = False


def _row(entry: _Listed, *, sizes: bool, values: bool) -> tuple[object, ...]:
    value = (_shortened(entry),) if values else ()
    if isinstance(entry, DeletedKey):
        return (entry.revision, "deleted", *(("",) if sizes else ()), key_text(entry.key), *value)
    size = (entry.size if isinstance(entry, Entry) else len(entry.value),) if sizes else ()
    return (entry.mod_revision, entry.version, *size, key_text(entry.key), *value)


def _shortened(entry: _Listed) -> str:
    """Return the start of the value as a single line, or `(hidden)` for a Secret."""
    if not isinstance(entry, KeyValue):
        return ""
    text = "(hidden)" if is_secret(entry) else entry.value[:_SHOWN_BYTES].decode("utf-8", "backslashreplace")
    return " ".join(text.split())


def _plain(entry: _Listed) -> dict[str, Plain]:
    if isinstance(entry, DeletedKey):
        return {"key": key_text(entry.key), "deleted_revision": entry.revision}
    fields: dict[str, Plain] = {
        "key": key_text(entry.key),
        "create_revision": entry.create_revision,
        "mod_revision": entry.mod_revision,
        "version": entry.version,
        "lease": f"{entry.lease & 0xFFFFFFFFFFFFFFFF:x}" if entry.lease else None,
    }
    if isinstance(entry, Entry):
        return fields if entry.size is None else {**fields, "size": entry.size}
    fields["size"] = len(entry.value)
    if is_secret(entry):
        return {**fields, "redacted": True}
    try:
        return {**fields, "text": entry.value.decode()}
    except UnicodeDecodeError:
        return {**fields, "base64": base64.b64encode(entry.value).decode()}


_BELOW_SECRETS = re.compile(rb"^/?[^/]+/secrets/|/secrets/[^/]+/[^/]+$")
_KIND = b"Secret"


def is_secret(item: KeyValue) -> bool:
    """Check whether `item` is a Kubernetes Secret, regardless of the API server's etcd prefix (such as `/registry` or
    `/clusters/shop`).

    A Secret is recognised by its key (`.../secrets/NAMESPACE/NAME`) or by the kind stored in its value.
    """
    if _BELOW_SECRETS.search(item.key) is not None:
        return True
    if _KIND not in item.value:
        return False
    found = ObjectDecoder(Layout(), OLDEST).decode(item)
    return redact(found) is not found
