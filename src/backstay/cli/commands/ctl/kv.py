"""`ctl get`, `put`, `del` and `compaction`: etcdctl's key-value commands.

`get_request`, `put_request_of` and `del_request` build etcd requests from a command's arguments and flags. They are
also used by `txn`.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

from backstay.cli.commands.ctl.decorator import (
    ALLOW_UNSAVED_HELP,
    BAD_ARGUMENTS,
    BAD_FEATURE,
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    flag,
    number,
    print_line,
    text,
)
from backstay.cli.etcdctl_lines import hint_for_missing_key
from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.kv import delete_answer, put_answer, range_answer
from backstay.etcd.messages import methods
from backstay.etcd.messages.requests import delete_request, put_request, range_request
from backstay.etcd.messages.transactions import FROM_KEY, SortOrder, SortTarget, prefix_end
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.plural import counted
lazy from backstay.cli.error_handler import EtcdctlFailure
lazy from backstay.sources import key_text

NO_SECOND_ARGUMENT = "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
ONE_OF_BOTH = "`--prefix` and `--from-key` cannot be set at the same time, choose one"
DELETE_DELAY_SECONDS = 2.0


_ORDERS = {"": SortOrder.NONE, "ASCEND": SortOrder.ASCEND, "DESCEND": SortOrder.DESCEND}
_TARGETS = {
    "": SortTarget.KEY, "KEY": SortTarget.KEY, "CREATE": SortTarget.CREATE, "MODIFY": SortTarget.MOD,
    "VALUE": SortTarget.VALUE, "VERSION": SortTarget.VERSION,
}  # fmt: skip


@ctl_command(
    examples="""
    backstay ctl get /registry/namespaces/default
    backstay ctl get / --prefix --keys-only --limit 50
    backstay ctl get /registry/pods/ --prefix --count-only -w fields
    backstay ctl get app/config --rev 4711 -w json
    """
)
@arguments("KEY [RANGE_END]")
@flag("--prefix", help="Match all keys that start with KEY.")
@flag("--from-key", help="Match all keys greater than or equal to KEY, in byte order.")
@number("--limit", help="The maximum number of keys to return; 0 means unlimited.")
@text("--order", help="The sort order: ASCEND or DESCEND.", metavar="ORDER")
@text("--sort-by", help="The field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION.", metavar="TARGET")
@number("--rev", help="Read as of this revision; 0 means the latest.")
@flag("--keys-only", help="Print only the keys, without their values.")
@flag("--count-only", help="Print only the number of keys; requires `-w fields`.")
@flag("--print-value-only", help="Print only the values; requires `-w simple`.")
@text(
    "--consistency",
    default="l",
    help="Read consistency: l (linearizable) or s (serializable, from one member's local data).",
    metavar="l|s",
)
@flag("--stream", help="Stream the response in chunks (etcd 3.7).")
@number("--min-mod-rev", help="Omit keys last modified before this revision.")
@number("--max-mod-rev", help="Omit keys last modified after this revision.")
@number("--min-create-rev", help="Omit keys created before this revision.")
@number("--max-create-rev", help="Omit keys created after this revision.")
def get(*, ctl: Ctl, words: tuple[str, ...], print_value_only: bool, stream: bool, **flags: Any) -> None:
    """Print KEY and its value, or a range of keys."""
    request = get_request(words, **flags)
    if flags["count_only"] and ctl.form is not EtcdFormat.FIELDS:
        bad_arguments("--count-only is only for `--write-out=fields`")
    if print_value_only and ctl.form is not EtcdFormat.SIMPLE:
        bad_arguments("print-value-only is only for `--write-out=simple`")
    with ctl.client() as client:
        response = client.kv.stream_range(request) if stream else client.exchange(methods.RANGE, request)
    ctl.show(range_answer(response, is_hex=ctl.is_hex, value_only=print_value_only))
    if not response.kvs and (hint := hint_for_missing_key(words[0])):
        ctl.reporting.note(hint)


@ctl_command(
    changes=True,
    examples="""
    backstay ctl put greeting hello
    backstay ctl put greeting --lease=7dbd9c1e0a2f4b11 --prev-kv < file
    backstay ctl put -- -key -value
    """,
)
@arguments("KEY [VALUE]")
@text("--lease", default="0", help="The hexadecimal ID of the lease to attach the key to.", metavar="ID")
@flag("--prev-kv", help="Print the previous value.")
@flag("--ignore-value", help="Keep the key's current value.")
@flag("--ignore-lease", help="Keep the key's current lease.")
def put(*, ctl: Ctl, words: tuple[str, ...], **flags: Any) -> None:
    """Set KEY to VALUE, or to the contents of standard input."""
    request = put_request_of(words, sys.stdin.buffer.read, **flags)
    with ctl.client() as client:
        plan = f"write {len(request.value)} bytes to {key_text(request.key)}"
        response = ctl.change(client, methods.PUT, request, plan)
    if response is not None:
        ctl.show(put_answer(response, is_hex=ctl.is_hex))


@ctl_command(
    changes=True,
    examples="""
    backstay ctl del app/old
    backstay ctl del app/cache/ --prefix --dry-run
    backstay ctl del a m --range --prev-kv
    """,
)
@arguments("KEY [RANGE_END]")
@flag("--prefix", help="Match all keys that start with KEY.")
@flag("--from-key", help="Match all keys greater than or equal to KEY, in byte order.")
@flag("--prev-kv", help="Print the deleted keys.")
@flag(
    "--range",
    "is_range",
    help="Skip the warning and two-second delay before deleting a range given by RANGE_END.",
)
def delete(*, ctl: Ctl, words: tuple[str, ...], is_range: bool, **flags: Any) -> None:
    """Delete KEY or a range of keys."""
    request = del_request(words, **flags)
    if len(words) > 1 and not is_range and not ctl.dry_run:
        _warn_of_range(*words)
    with ctl.client() as client:
        plan = "delete 0 keys"
        if ctl.dry_run:
            range_end = bytes(request.range_end)
            matching = client.exchange(
                methods.RANGE, range_request(request.key, {"range_end": range_end, "keys_only": True})
            )
            names = [key_text(item.key) for item in matching.kvs]
            plan = f"delete {counted(len(names), 'key')}" + (f": {', '.join(names)}" if names else "")
        response = ctl.change(client, methods.DELETE_RANGE, request, plan)  # fmt: skip
    if response is not None:
        ctl.show(delete_answer(response, is_hex=ctl.is_hex))


@ctl_command(
    changes=True,
    examples="""
    backstay ctl compaction 120000
    backstay ctl compaction 120000 --physical
    """,
)
@arguments("REVISION")
@flag("--physical", help="Wait until the old revisions have been physically removed from the database.")
@flag("--allow-unsaved", help=ALLOW_UNSAVED_HELP)
def compaction(*, ctl: Ctl, words: tuple[str, ...], physical: bool, allow_unsaved: bool) -> None:
    """Compact the revision history up to REVISION."""
    if len(words) != 1:
        bad_arguments("compaction command needs 1 argument")
    try:
        revision = golang.integer(words[0])
    except ValueError as problem:
        raise EtcdctlFailure(str(problem), 1) from None
    request = rpc.CompactionRequest(revision=revision, physical=physical)
    with ctl.client() as client:
        ctl.save_history(client, revision, allow_unsaved=allow_unsaved)
        response = ctl.change(
            client, methods.COMPACT, request, f"compact the history before revision {revision}", forms=tuple(EtcdFormat)
        )
    if response is not None:
        print_line(f"compacted revision {revision}")


def get_request(
    words: tuple[str, ...],
    *,
    prefix: bool,
    from_key: bool,
    limit: int,
    order: str,
    sort_by: str,
    rev: int,
    keys_only: bool,
    count_only: bool,
    consistency: str,
    min_mod_rev: int,
    max_mod_rev: int,
    min_create_rev: int,
    max_create_rev: int,
    **_others: Any,
) -> rpc.RangeRequest:
    """Build the range request for `get`. Invalid arguments raise the same errors as in etcdctl."""
    if not words:
        bad_arguments("get command needs one argument as key and an optional argument as range_end")
    if prefix and from_key:
        bad_arguments(ONE_OF_BOTH)
    if keys_only and count_only:
        bad_arguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one")
    serializable = is_serializable(consistency)
    if len(words) > 1 and (prefix or from_key):
        bad_arguments(NO_SECOND_ARGUMENT)
    for names, low, high in (("CreateRev", min_create_rev, max_create_rev), ("ModRev", min_mod_rev, max_mod_rev)):
        if 0 < high < low:
            raise EtcdctlFailure(f"getMin{names}(={low}) > getMax{names}(={high})", BAD_FEATURE)
    key, range_end = _range(words, prefix=prefix, from_key=from_key)
    sort_order = _chosen(_ORDERS, order, "bad sort order")
    sort_target = _chosen(_TARGETS, sort_by, "bad sort target")
    if sort_target is SortTarget.KEY and sort_order is SortOrder.ASCEND:
        # Keys are already returned in ascending order, so avoid a redundant sort on the server.
        sort_order = SortOrder.NONE
    return range_request(
        key,
        {
            "range_end": range_end,
            "limit": limit,
            "revision": max(rev, 0),
            "sort_order": sort_order,
            "sort_target": sort_target,
            "serializable": serializable,
            "keys_only": keys_only,
            "count_only": count_only,
            "min_mod_revision": max(min_mod_rev, 0),
            "max_mod_revision": max(max_mod_rev, 0),
            "min_create_revision": max(min_create_rev, 0),
            "max_create_revision": max(max_create_rev, 0),
        },
    )


def put_request_of(
    words: tuple[str, ...],
    read_input: Callable[[], bytes],
    *,
    lease: str,
    prev_kv: bool,
    ignore_value: bool,
    ignore_lease: bool,
    **_others: Any,
) -> rpc.PutRequest:
    """Build the request for `put`. If `words` contains only the key and `ignore_value` is not set, the value is read
    with `read_input`.
    """
    if not words:
        bad_arguments("put command needs 1 argument and input from stdin or 2 arguments")
    if ignore_value and len(words) > 1:
        bad_arguments("put command needs only 1 argument when 'ignore-value' is set")
    value = b""
    if not ignore_value:
        value = golang.bytes_of(words[1]) if len(words) > 1 else read_input()
        if len(words) == 1 and not value:
            bad_arguments("put command needs 1 argument and input from stdin or 2 arguments")
    return put_request(
        golang.bytes_of(words[0]),
        value,
        {
            "lease": hex_argument(lease, "bad lease ID"),
            "previous": prev_kv,
            "ignore_value": ignore_value,
            "ignore_lease": ignore_lease,
        },
    )


def del_request(
    words: tuple[str, ...], *, prefix: bool, from_key: bool, prev_kv: bool, **_others: Any
) -> rpc.DeleteRangeRequest:
    """Build the delete request for `del`. Invalid arguments raise the same errors as in etcdctl."""
    if not 1 <= len(words) <= 2:
        bad_arguments("del command needs one argument as key and an optional argument as range_end")
    if prefix and from_key:
        bad_arguments(ONE_OF_BOTH)
    if len(words) > 1 and (prefix or from_key):
        bad_arguments(NO_SECOND_ARGUMENT)
    key, range_end = _range(words, prefix=prefix, from_key=from_key)
    return delete_request(key, range_end, previous=prev_kv)


def is_serializable(consistency: str) -> bool:
    """Check whether the `--consistency` value requests a serializable read."""
    if consistency not in ("l", "s"):
        raise EtcdctlFailure(f"unknown consistency flag {golang.quoted(consistency)}", BAD_FEATURE)
    return consistency == "s"


def hex_argument(text: str, what: str) -> int:
    """Parse a hexadecimal lease ID. `what` is the prefix of the error message if the ID is invalid."""
    try:
        return golang.integer(text, 16)
    except ValueError as problem:
        raise EtcdctlFailure(f"{what} ({problem}), expecting ID in Hex", BAD_ARGUMENTS) from None


def _range(words: tuple[str, ...], *, prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    """Return the start key and range end for a command. With `--prefix` or `--from-key`, an empty key matches all keys."""
    key = golang.bytes_of(words[0])
    if prefix or from_key:
        range_end = FROM_KEY if from_key or not key else prefix_end(key)
        return key or b"\x00", range_end
    return key, golang.bytes_of(words[1]) if len(words) > 1 else b""


def _warn_of_range(key: str, range_end: str) -> None:
    print_line(
        f"Warning: Keys between {golang.quoted(key)} and {golang.quoted(range_end)} will be deleted. Please interrupt the command "
        "within next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.",
        err=True,
    )
    time.sleep(DELETE_DELAY_SECONDS)


def _chosen[Choice](choices: dict[str, Choice], word: str, refusal: str) -> Choice:
    if word.upper() not in choices:
        raise EtcdctlFailure(f"{refusal} {word}", BAD_FEATURE)
    return choices[word.upper()]
