"""`ctl check perf` and `ctl check datascale`: etcdctl's two cluster performance tests.

Both tests write keys under an unused prefix and delete them afterwards. The pass thresholds are the same as in etcdctl.
"""

import asyncio
from typing import NamedTuple

from backstay.cli.commands.ctl.decorator import (
    ALLOW_UNSAVED_HELP,
    BAD_FEATURE,
    INVALID_INPUT,
    Ctl,
    arguments,
    ctl_command,
    error_message,
    flag,
    print_line,
    text,
)
from backstay.cli.error_handler import EtcdctlFailure
from backstay.errors import BackstayError, CompactionRefused
from backstay.etcd.client import Client
from backstay.etcd.messages import methods
from backstay.etcd.messages.transactions import prefix_end
from backstay.etcd.metrics_page import read_metric
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.recipes.put_load import PutLoad, PutTimes, put_under_load

_SECONDS = 60.0
_ENOUGH, _SLOWEST_SECONDS, _DEVIATION_SECONDS = 0.9, 0.5, 0.1
_BUSY = 0.9
_MEMORY = "process_resident_memory_bytes"
_LOADS = {"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}
_LOAD_HELP = "The workload size: s(mall), m(edium), l(arge) or xl(arge)."
_COMPACT_HELP, _DEFRAG_HELP = (
    "Compact the history of all keys after the test.",
    "Defragment the databases after the test.",
)


class _Size(NamedTuple):
    """The size of a workload. `puts` is the number of puts per second for `perf`, and the total number of puts for `datascale`."""

    clients: int
    puts: int


_PERF = {"s": _Size(50, 150), "m": _Size(200, 1_000), "l": _Size(500, 8_000), "xl": _Size(1_000, 15_000)}
_SCALE = {"s": _Size(50, 10_000), "m": _Size(200, 100_000), "l": _Size(500, 1_000_000), "xl": _Size(1_000, 3_000_000)}


@ctl_command(changes=True, examples="backstay ctl check perf --load m")
@arguments("")
@text("--load", default="s", help=_LOAD_HELP, metavar="s|m|l|xl")
@text("--prefix", default="/etcdctl-check-perf/", help="The prefix for the keys written by the test.", metavar="PREFIX")
@flag("--auto-compact", help=_COMPACT_HELP)
@flag("--auto-defrag", help=_DEFRAG_HELP)
@flag("--allow-unsaved", help=ALLOW_UNSAVED_HELP)
def performance(
    *,
    ctl: Ctl,
    words: tuple[str, ...],
    load: str,
    prefix: str,
    auto_compact: bool,
    auto_defrag: bool,
    allow_unsaved: bool,
) -> int:
    """Write keys at a steady rate for one minute and check whether the cluster's performance is adequate."""
    size = _size(_PERF, load)
    if ctl.dry_run:
        ctl.plan(f"write {size.puts} keys per second under {prefix} for one minute and then delete them")
        return 0
    wanted = PutLoad(prefix.encode(), size.clients, 256, 1024, seconds=_SECONDS, rate=size.puts)
    with ctl.client() as client:
        _refuse_keys(client, prefix)
        found = _put(ctl, client, wanted, int(_SECONDS * size.puts))
        is_clean = _clean_up(
            ctl, client, prefix, auto_compact=auto_compact, auto_defrag=auto_defrag, allow_unsaved=allow_unsaved
        )
    verdicts = (
        (
            found.rate > _ENOUGH * size.puts,
            f"PASS: Throughput is {int(found.rate) + 1} writes/s",
            f"FAIL: Throughput too low: {int(found.rate) + 1} writes/s",
        ),
        (
            (slowest := max(found.times, default=0.0)) <= _SLOWEST_SECONDS,
            f"PASS: Slowest request took {slowest:f}s",
            f"Slowest request took too long: {slowest:f}s",
        ),
        (
            found.deviation <= _DEVIATION_SECONDS,
            f"PASS: Stddev is {found.deviation:f}s",
            f"Stddev too high: {found.deviation:f}s",
        ),
    )
    _report_failures(found)
    for is_good, good, bad in verdicts:
        print_line(good if is_good else bad)
    passes = is_clean and not found.failures and all(is_good for is_good, _, _ in verdicts)
    print_line("PASS" if passes else "FAIL")
    if not passes and found.own_share > _BUSY:
        ctl.reporting.warn("the test was limited by this client's CPU, so etcd may be faster than the result shows")
    return 0 if passes else 1


@ctl_command(changes=True, examples="backstay ctl check datascale --load s")
@arguments("")
@text("--load", default="s", help=_LOAD_HELP, metavar="s|m|l|xl")
@text(
    "--prefix",
    default="/etcdctl-check-datascale/",
    help="The prefix for the keys written by the test.",
    metavar="PREFIX",
)
@flag("--auto-compact", help=_COMPACT_HELP)
@flag("--auto-defrag", help=_DEFRAG_HELP)
@flag("--allow-unsaved", help=ALLOW_UNSAVED_HELP)
def data_scale(
    *,
    ctl: Ctl,
    words: tuple[str, ...],
    load: str,
    prefix: str,
    auto_compact: bool,
    auto_defrag: bool,
    allow_unsaved: bool,
) -> int:
    """Write a large number of keys and print how much memory they use on the first endpoint."""
    size = _size(_SCALE, load)
    if ctl.dry_run:
        ctl.plan(f"write {size.puts} keys of 1 KiB each under {prefix} and then delete them")
        return 0
    wanted = PutLoad(prefix.encode(), size.clients, 512, 512, keys=size.puts)
    with ctl.client() as client:
        _refuse_keys(client, prefix)
        before = _memory(client, "before")
        print_line(
            f"Start data scale check for work load [{size.puts} key-value pairs, 1024 bytes per key-value,"
            f" {size.clients} concurrent clients]."
        )
        found = _put(ctl, client, wanted, size.puts)
        after = _memory(client, "after")
        is_clean = _clean_up(
            ctl, client, prefix, auto_compact=auto_compact, auto_defrag=auto_defrag, allow_unsaved=allow_unsaved
        )
    _report_failures(found)
    if found.failures:
        return 1
    print_line(f"PASS: Approximate system memory used : {(after - before) / (1 << 20):.2f} MB.")
    return 0 if is_clean else 1


def _size(sizes: dict[str, _Size], load: str) -> _Size:
    size = sizes.get(_LOADS.get(load, load))
    if size is None:
        raise EtcdctlFailure(f"unknown load option {load}", BAD_FEATURE)
    return size


def _refuse_keys(client: Client, prefix: str) -> None:
    request = rpc.RangeRequest(key=prefix.encode(), range_end=prefix_end(prefix.encode()), limit=1)
    if client.exchange(methods.RANGE, request).kvs:
        refusal = f'prefix "{prefix}" has keys. The check would delete them, so specify a different --prefix'
        raise EtcdctlFailure(refusal, INVALID_INPUT)


def _put(ctl: Ctl, client: Client, load: PutLoad, expected: int) -> PutTimes:
    size, progress = load.key_bytes + load.value_bytes, ctl.reporting.watch()
    progress.begin("putting", expected * size)
    try:
        return asyncio.run(put_under_load(client.options, load, lambda count: progress.advance(count * size)))
    finally:
        progress.finish()


def _memory(client: Client, when: str) -> float:
    memory = read_metric(client.options, client.options.endpoints[0], _MEMORY)
    if not memory:
        raise EtcdctlFailure(f"FAIL: Could not read {_MEMORY} {when} the put operations.", 1)
    return memory


def _clean_up(
    ctl: Ctl, client: Client, prefix: str, *, auto_compact: bool, auto_defrag: bool, allow_unsaved: bool
) -> bool:
    """Delete the test keys, then compact and defragment if requested. Return False if the deletion fails or the
    compaction is refused.
    """
    request = rpc.DeleteRangeRequest(key=prefix.encode(), range_end=prefix_end(prefix.encode()))
    try:
        deleted = client.exchange(methods.DELETE_RANGE, request)
    except BackstayError as problem:
        print_line(f"FAIL: Cleanup failed during key deletion: ERROR({error_message(problem)})")
        return False
    if auto_compact:
        revision = deleted.header.revision
        try:
            ctl.save_history(client, revision, allow_unsaved=allow_unsaved)
        except CompactionRefused as problem:  # Catch the error so that the test results are still printed.
            print_line(f"FAIL: {problem}; {problem.next_step}")
            return False
        print_line(f"Compacting with revision {revision}")
        client.exchange(methods.COMPACT, rpc.CompactionRequest(revision=revision, physical=True))
        print_line(f"Compacted with revision {revision}")
    if auto_defrag:
        with ctl.endpoint_clients(of_cluster=False) as members:
            for endpoint, member in members:
                print_line(f'Defragmenting "{endpoint}"')
                ctl.defragment(member)
                print_line(f'Defragmented "{endpoint}"')
    return True


def _report_failures(found: PutTimes) -> None:
    if found.failures:
        print_line("FAIL: too many errors")
    for message, times in found.failures.most_common():
        print_line(f"FAIL: ERROR({message}) -> {times}")
