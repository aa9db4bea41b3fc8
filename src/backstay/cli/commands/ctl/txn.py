"""`backstay ctl txn`: run a transaction read from standard input in etcdctl's format.

    mod("key") > "0"            a comparison; the targets are ver, create, mod, value and lease
                                (an empty line ends the comparisons)
    put key "a value"           get, put or del with its flags; arguments with spaces must be quoted
                                (an empty line ends the success requests; the failure requests follow)

Lease IDs are hexadecimal, as elsewhere on the command line. etcdctl 3.7 panics on a lease comparison or an unknown
operator, whereas this command does not.
"""

import re
import sys
from collections.abc import Callable, Iterator
from typing import Any

import click

from backstay.cli.commands.ctl import kv
from backstay.cli.commands.ctl.decorator import (
    INVALID_INPUT,
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    flag,
    print_line,
)
from backstay.cli.error_handler import EtcdctlFailure
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.kv import transaction_answer
from backstay.etcd.messages import methods
from backstay.etcd.messages.transactions import Compare, Operation, txn_request
from backstay.etcd.pb import rpc_pb2 as rpc

_QUOTED = r'"(?:[^"\\]|\\.)*"|`[^`]*`'
_COMPARISON = re.compile(rf"\s*(?P<key>{_QUOTED})(?P<close>\))?\s*(?P<sign>\S+)?\s*(?P<value>{_QUOTED})?")
_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|\'[^\']*\'|[^\'"\s]\S*[^\'"\s]?')
_SIGNS = ("=", "!=", "<", ">")
_NUMBERS: dict[str, Callable[[bytes, str, int], Compare]] = {
    "ver": Compare.version,
    "version": Compare.version,
    "c": Compare.create_revision,
    "create": Compare.create_revision,
    "m": Compare.mod_revision,
    "mod": Compare.mod_revision,
}


def comparison(line: str) -> Compare:
    """Parse one transaction comparison. Invalid input raises etcdctl-style errors."""
    target, parenthesis, rest = line.partition("(")
    if not parenthesis:
        raise _invalid(f"malformed comparison: {line}")
    key, sign, value = _parts(rest)
    if value is None:
        shown = f"{target}({golang.quoted(key or b'')}) {sign} {golang.quoted('')}"
        raise _invalid(f"malformed comparison: {line}; got {shown}")
    assert key is not None
    if target not in (*_NUMBERS, "val", "value", "lease"):
        raise _invalid(f"malformed comparison: {line} (unknown target {target})")
    if sign not in _SIGNS:
        raise _invalid(f"malformed comparison: {line} (unknown sign {sign})")
    if target in ("val", "value"):
        return Compare.value(key, sign, value)
    try:
        number = golang.integer(golang.text_of(value), 16 if target == "lease" else 10)
    except ValueError:
        raise _invalid(f"invalid txn compare request: {line}") from None
    return Compare.lease(key, sign, number) if target == "lease" else _NUMBERS[target](key, sign, number)


def operation(line: str) -> Operation:
    """Parse one get, put or del request of a transaction. Invalid input raises the same errors as in etcdctl."""
    words = list(arguments_of(line))
    if len(words) < 2:
        raise _invalid(f"invalid txn compare request: {line}")
    name, *rest = words
    match name:
        case "get":
            key_words, flags = _flags(kv.get, rest, line)
            return Operation(rpc.RequestOp(request_range=kv.get_request(key_words, **flags)))
        case "put":
            key_words, flags = _flags(kv.put, rest, line)
            request = kv.put_request_of(key_words, lambda: b"", **flags)
            return Operation(rpc.RequestOp(request_put=request))
        case "del":
            key_words, flags = _flags(kv.delete, rest, line)
            return Operation(rpc.RequestOp(request_delete_range=kv.del_request(key_words, **flags)))
        case _:
            raise _invalid(f"invalid txn request: {line}")


def arguments_of(line: str) -> Iterator[str]:
    """Split a line into arguments, which may be unquoted, single-quoted, or double-quoted with Go escape sequences."""
    for word in _WORD.findall(line):
        if word.startswith("'"):
            yield word[1:-1]
        elif word.startswith('"'):
            try:
                yield golang.text_of(golang.unquoted(word))
            except ValueError as problem:
                raise _invalid(str(problem)) from None
        else:
            yield word


def _parts(rest: str) -> tuple[bytes | None, str, bytes | None]:
    """Parse the key, operator and value of a comparison, stopping at the first part that is malformed."""
    found = _COMPARISON.match(rest)
    if found is None:
        return None, "", None
    try:
        key = golang.unquoted(found["key"])
    except ValueError:
        return None, "", None
    if found["close"] is None or found["sign"] is None:
        return key, "", None
    try:
        value = golang.unquoted(found["value"]) if found["value"] is not None else None
    except ValueError:
        value = None
    return key, found["sign"], value


def _flags(command: click.Command, words: list[str], line: str) -> tuple[tuple[str, ...], dict[str, Any]]:
    try:
        ctx = command.make_context(command.name, words)
    except click.UsageError, click.exceptions.Exit, EtcdctlFailure:
        raise _invalid(f"invalid txn request: {line}") from None
    flags = dict(ctx.params)
    return tuple(flags.pop("words")), flags


def _invalid(sentence: str) -> EtcdctlFailure:
    return EtcdctlFailure(sentence, INVALID_INPUT)


@ctl_command(
    changes=True,
    examples="""
    backstay ctl txn --interactive
    # create the key if it does not exist; otherwise print it
    printf 'create("lock") = "0"\\n\\nput lock me\\n\\nget lock\\n\\n' | backstay ctl txn
    """,
)
@arguments("< LINES")
@flag("--interactive", "-i", help="Print a prompt before each block.")
def command(*, ctl: Ctl, words: tuple[str, ...], interactive: bool) -> None:
    """Read comparisons and requests from standard input and apply them as a single transaction.

    The input consists of three blocks, each terminated by an empty line. The first contains comparisons, such as `mod("key") >
    "0"`. The second contains the requests (get, put, del) to run if all comparisons are true, and the third contains the requests
    to run otherwise.
    """
    if words:
        bad_arguments("txn command does not accept argument")

    def block[Part](title: str, parse: Callable[[str], Part]) -> tuple[Part, ...]:
        if interactive:
            print_line(title)
        return tuple(parse(line) for line in _block())

    with ctl.client() as client:
        compare = block("compares:", comparison)
        success = block("success requests (get, put, del):", operation)
        failure = block("failure requests (get, put, del):", operation)
        plan = f"evaluate {len(compare)} conditions, then run {len(success)} requests on success or {len(failure)} on failure"
        response = ctl.change(client, methods.TXN, txn_request(compare, success, failure), plan)
    if response is not None:
        ctl.show(transaction_answer(response, is_hex=ctl.is_hex))


def _block() -> Iterator[str]:
    """Yield lines from standard input up to the next empty line. Raise an error if the input ends first."""
    while True:
        line = golang.text_of(sys.stdin.buffer.readline())
        if not line.endswith("\n"):
            raise EtcdctlFailure("EOF", INVALID_INPUT)
        if not line.strip():
            return
        yield line.strip()
