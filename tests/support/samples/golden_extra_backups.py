"""Generates golden data for two features: the state that two hosts keep about deleted namespaces, and the saved command
line of a manually started etcd. See tests/data/hosts/README.md.

Run this with the release whose output is to be recorded:

    python -m tests.support.samples.golden_extra_backups DIRECTORY
"""

import json
import re
import shutil
import sys
from pathlib import Path

from backstay.etcd import Client, ConnectionOptions
from backstay.host.discovery.manual_start import ManualStart
from backstay.host.manual import ManualEtcd, save_start
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_cluster import made

HOSTS = ("cp1", "cp2")
START = ManualStart(
    arguments=("etcd", "--data-dir", "data"),
    variables={"ETCD_NAME": "shop"},
    working_directory="/srv/shop",
    user="etcd",
    output="/srv/shop/etcd.log",
)


def add_plain_copy(hosts: TimerHosts, copies: list[str]) -> None:
    files = hosts.root / "files"
    files.mkdir()
    recipients = re.findall("age1[a-z0-9]+", hosts.key.read_text())[:1]
    settings = hosts.config.read_text().replace('["near"]', json.dumps(copies))
    hosts.config.write_text(
        f'{settings}\n[repositories.files]\nlocation = "{files}"\nform = "plain"\nrecipients = {recipients}\n'
    )


def run_timers(hosts: TimerHosts, cluster: Namespaces) -> None:
    hosts.wait(minutes=2)
    for host in HOSTS:
        hosts.timer(host)
    cluster.compact()


def delete_namespaces(hosts: TimerHosts, cluster: Namespaces) -> None:
    """Delete and recreate one namespace, then delete `production` just after adding a Secret that is not in any
    scheduled backup.
    """
    cluster.delete("team-0")
    run_timers(hosts, cluster)
    cluster.create("team-0")
    run_timers(hosts, cluster)
    cluster.put(made("Secret", "today", namespace="production"))
    cluster.delete("production")
    run_timers(hosts, cluster)


def write_hosts(root: Path, copies: list[str]) -> None:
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
        add_plain_copy(hosts, copies)
        run_timers(hosts, cluster)
        delete_namespaces(hosts, cluster)
        hosts.must("snapshot", "save", root / "last.db", "--endpoints", etcd.endpoint)
        expected = {
            "now": hosts.now().isoformat(),
            "backups": json.loads(hosts.must("list", "near", "-o", "json")),
            "deletions": {host: hosts.listed(host) for host in HOSTS},
        }
    shutil.rmtree(root / "etcd")
    (root / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""
    write_hosts(directory / "format-2", ["near", "files"])
    write_hosts(directory / "plain", ["files"])
    save_start(ManualEtcd(START.describe(), START), directory)


if __name__ == "__main__":
    write(Path(sys.argv[1]).resolve())
