"""`ctl make-mirror`: copy keys to another etcd and keep replicating changes until interrupted."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from backstay.cli.commands.ctl.decorator import (
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    flag,
    log_in,
    number,
    print_line,
    text,
)
from backstay.cli.commands.ctl.signals import interruptible
from backstay.cli.options.shared import ask_password
from backstay.cli.output.etcdctl import golang
from backstay.etcd.client import Client
from backstay.etcd.recipes.mirror import DEFAULT_OPERATIONS, Mirror
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import resolve
from backstay.text.values import Revision

REPORT_SECONDS = 30.0


@ctl_command(
    changes=True,
    examples="""
    backstay ctl make-mirror 10.0.0.9:2379
    backstay ctl make-mirror 10.0.0.9:2379 --prefix app/ --dest-prefix copy-of-app/
    """,
)
@arguments("DESTINATION")
@text("--prefix", help="Mirror only keys that start with this prefix.")
@number("--rev", help="Start mirroring changes from this revision instead of copying existing keys.")
@number(
    "--max-txn-ops",
    default=DEFAULT_OPERATIONS,
    help="The maximum number of operations per transaction at the destination.",
)
@text("--dest-prefix", help="Replace --prefix with this prefix at the destination.")
@flag("--no-dest-prefix", help="Remove the prefix at the destination.")
@text("--dest-cacert", help="The CA certificate used to verify the destination.", metavar="FILE")
@text("--dest-cert", help="The client certificate for the destination.", metavar="FILE")
@text("--dest-key", help="The private key for the destination's client certificate.", metavar="FILE")
@text("--dest-user", help="The user name for etcd authentication at the destination.", metavar="NAME[:PASSWORD]")
@text(
    "--dest-password",
    help="The password for the destination cluster. If you use this option, pass only the user name to --dest-user.",
)
@flag("--dest-insecure-transport", default=True, help="Allow connections to the destination without TLS (the default).")
def command(
    *,
    ctl: Ctl,
    words: tuple[str, ...],
    prefix: str,
    rev: int,
    max_txn_ops: int,
    dest_prefix: str,
    no_dest_prefix: bool,
    dest_insecure_transport: bool,
    **destination: str,
) -> None:
    """Mirror keys to DESTINATION, then keep replicating changes until interrupted. The number of keys is printed periodically.

    Leases are not copied, and other keys in DESTINATION are not modified.
    """
    if len(words) != 1:
        bad_arguments("make-mirror takes one destination argument")
    if no_dest_prefix and dest_prefix:
        bad_arguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
    renamed = "" if no_dest_prefix else dest_prefix or prefix
    if not dest_insecure_transport:
        destination["dest_insecure_transport"] = "false"
    with interruptible(), ctl.client() as source, _destination(words[0], destination) as target:
        mirror = Mirror(source, target, golang.bytes_of(prefix), golang.bytes_of(renamed), max(max_txn_ops, 1))
        if ctl.dry_run:
            keys = sum(len(page.items) for page in source.kv.range_pages(mirror.prefix, keys_only=True))
            ctl.plan(f"copy {keys} keys to {words[0]} and then replicate every change")
            return
        log_in(target)
        _run(mirror, Revision(rev))


def _run(mirror: Mirror, since: Revision) -> None:
    written, is_over = 0, threading.Event()

    def report() -> None:
        while not is_over.wait(REPORT_SECONDS):
            print_line(str(written))

    reporter = threading.Thread(target=report, name="backstay-mirror", daemon=True)
    reporter.start()
    try:
        if not since:
            for revision in mirror.copy():
                since = Revision(revision + 1)
                written += 1
        for count in mirror.follow(since):
            written += count
    finally:
        is_over.set()
        reporter.join()


@contextmanager
def _destination(address: str, given: dict[str, str]) -> Iterator[Client]:
    """Yield a client for the destination cluster. Connection settings in environment variables are ignored, because
    they apply only to the source cluster.
    """
    flags = {name.removeprefix("dest_"): (value,) for name, value in given.items() if value}
    with Client(reach(ask_password(resolve({**flags, "endpoints": (address,)}, {}))).options) as client:
        yield client
