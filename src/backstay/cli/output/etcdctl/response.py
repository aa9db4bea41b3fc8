"""Defines `Printable`, an etcd response with its output formats, and helpers for lines common to many responses.

The `fields` or `table` function is None if etcdctl does not support that format for the response. Requesting such a
format causes an error with exit status 4.
"""

from collections.abc import Callable
from dataclasses import dataclass

from google.protobuf.message import Message

from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output import etcd_tables
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.golang import quoted, text_of
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import hex_id
lazy from backstay.cli.output.json_yaml import etcd_json, yaml_text

Draw = Callable[[], str]
NEWEST_STYLE = etcd_tables.TableStyle.BOX


@dataclass(frozen=True, slots=True)
class Printable:
    """An etcd response with a rendering function for each output format.

    `json` returns the data for JSON and YAML output; if it is None, the data is derived from `message`. The `protobuf`
    format writes the serialised `message`.
    """

    simple: Draw
    message: Message | None = None
    fields: Draw | None = None
    table: Draw | None = None
    json: Callable[[], object] | None = None

    def text(self, form: EtcdFormat) -> str | None:
        """Render the response without its final newline. Return None if etcdctl does not support the format, or if the
        format is `protobuf`, which is not text.
        """
        if form is EtcdFormat.SIMPLE:
            return self.simple()
        if form is EtcdFormat.FIELDS:
            return self.fields() if self.fields is not None else None
        if form is EtcdFormat.TABLE:
            return self.table() if self.table is not None else None
        data = self.data()
        if data is None or form is EtcdFormat.PROTOBUF:
            return None
        if form is EtcdFormat.YAML:
            return yaml_text(data)
        return etcd_json(data)

    def data(self) -> object:
        """Return the response as plain data for JSON and YAML output."""
        if self.json is not None:
            return self.json()
        return golang.json_of(self.message) if self.message is not None else None


def lines(*texts: str) -> str:
    """Join `texts` with newlines."""
    return "\n".join(texts)


def box(header: tuple[str, ...], rows: list[tuple[object, ...]]) -> str:
    """Format a table as etcdctl 3.7 does, with upper-case headers and spaces instead of underscores."""
    return etcd_tables.table([title.upper().replace("_", " ") for title in header], rows, NEWEST_STYLE)


def header_lines(header: rpc.ResponseHeader, *, is_hex: bool) -> list[str]:
    """Return the response header lines for the `fields` format. The revision is omitted if it is 0."""
    numbers = (header.cluster_id, header.member_id)
    cluster, member = (hex_id(number) if is_hex else str(number) for number in numbers)
    rows = [f'"ClusterID" : {cluster}', f'"MemberID" : {member}']
    if header.revision > 0:
        rows.append(f'"Revision" : {header.revision}')
    return [*rows, f'"RaftTerm" : {header.raft_term}']


def key_value_lines(item: kv.KeyValue, *, is_hex: bool, prefix: str = "") -> list[str]:
    """Return the lines for a key-value pair in the `fields` format."""
    return [
        f'"{prefix}Key" : {quoted(item.key)}',
        f'"{prefix}CreateRevision" : {item.create_revision}',
        f'"{prefix}ModRevision" : {item.mod_revision}',
        f'"{prefix}Version" : {item.version}',
        f'"{prefix}Value" : {quoted(item.value)}',
        f'"{prefix}Lease" : {lease_text(item.lease, is_hex=is_hex)}',
    ]


def key_value_text(item: kv.KeyValue, *, is_hex: bool, value_only: bool = False) -> list[str]:
    """Return the key and value as separate lines for the `simple` format. With `value_only`, return only the value."""
    written = [_in_hex(data) if is_hex else text_of(data) for data in (item.key, item.value)]
    return written[1:] if value_only else written


def lease_text(lease: int, *, is_hex: bool) -> str:
    """Format a lease ID in decimal or as 16 hex digits."""
    return f"{lease & 0xFFFFFFFFFFFFFFFF:016x}" if is_hex else str(lease)


def _in_hex(data: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in data)
