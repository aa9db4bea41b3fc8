"""Generates golden data from the scheduled runs of two hosts with `keep_changes` enabled. See
tests/data/hosts/README.md.

Run this with the release whose output is to be recorded:

    python -m tests.support.samples.golden_timer_archive DIRECTORY
"""

import json
import shutil
import sys
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_cluster import made

HOSTS = ("cp1", "cp2")
COUNTER = "/counter"
_RUNS = 4


def run_timers(hosts: TimerHosts) -> None:
    hosts.wait(minutes=2)
    for host in HOSTS:
        hosts.timer(host)


def write(root: Path) -> None:
    """Write the golden files to the new directory `root`. The values of `COUNTER` and the Secret `today` exist only in
    archive batches.
    """
    with (
        timer_hosts(root) as hosts,
        EtcdProcess(peers.newest(), root / "etcd/data") as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        cluster = Namespaces(client, hosts.now)
        cluster.create("kube-system", days_ago=30)
        cluster.create("production", 4, days_ago=30)
        for number in range(12):
            cluster.create(f"team-{number}", days_ago=3)
        hosts.set_up(["--endpoints", etcd.endpoint], names=HOSTS)
        revisions = []
        for number in range(_RUNS):
            revisions.append(client.kv.put(COUNTER.encode(), b"%d" % number).header.revision)
            run_timers(hosts)
        cluster.put(made("Secret", "today", namespace="production"))
        cluster.delete("production")
        run_timers(hosts)
        expected = {
            "now": hosts.now().isoformat(),
            "revisions": revisions,
            "keys": json.loads(hosts.must("keys", "live", "--endpoints", etcd.endpoint, "-o", "json")),
            "status": {host: json.loads(hosts.must("status", "-o", "json", host=host))[0] for host in HOSTS},
        }
    shutil.rmtree(root / "etcd")
    (root / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]).resolve())
