"""README's nightly run with 20,000 encrypted Secrets, beside `etcdctl snapshot save`: `python -m bench.nightly [MIB]`.

The last row is the part of a run that judges the backup readable and complete.
"""

from __future__ import annotations

import contextlib
import json
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from backstay.backups.assessment.checks import assess
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.live_snapshot import NamedStore
from backstay.backups.create.settings import BackupSettings
from backstay.etcd import Client, ConnectionOptions
from backstay.snapshot.opened import open_file
from bench import measure, stores
from bench.measure import Measurement
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.encrypted_values import configuration, encrypt

SECRETS, KEY = 20_000, "aescbc:one:a"


def add_secrets(endpoint: str) -> None:
    """Store the Secrets, of 3 kB each."""
    plain = json.dumps({"apiVersion": "v1", "kind": "Secret", "data": {"key": "A" * 3000}}).encode()
    keys = (b"/registry/secrets/bench/%d" % number for number in range(SECRETS))
    with Client(ConnectionOptions.of([endpoint])) as client, ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda key: client.kv.put(key, encrypt(KEY, key, plain)), keys))


def measure_checks(snapshot: Path, keys: Path) -> Measurement:
    """Judge `snapshot` in this process."""
    began, used = time.perf_counter(), time.process_time()
    with open_file(snapshot) as store, Computing() as computing:
        settings = BackupSettings("etcd", companions=(str(keys),))
        assessed = assess(NamedStore(store, snapshot.parent, computing), store, settings)
    if assessed.report.secrets != SECRETS:
        raise measure.BenchFailed(f"only {assessed.report.secrets} Secrets were decrypted")
    return Measurement(time.perf_counter() - began, time.process_time() - used, 0, 0)


def measure_runs(etcd: EtcdProcess, directory: Path) -> dict[str, Measurement]:
    """Set up two repositories in `directory`, which is the current one, and measure each kind of run."""
    environment = {"BACKSTAY_STATE_DIR": str(directory / "state"), "PATH": str(etcd.peer.etcd.parent)}

    def backstay(line: str) -> Measurement:
        return measure.run([sys.executable, "-m", "backstay", *line.split()], environment, allowed=(0,))

    keys, settings, snapshot = directory / "encryption.yaml", directory / "backstay.toml", directory / "saved.db"
    keys.write_text(configuration(KEY, "identity"))
    backstay(f"config init --to near --to far --schedule 02:00 --endpoints {etcd.endpoint}")
    settings.write_text(settings.read_text().replace("[clusters.etcd]", f'[clusters.etcd]\ncompanions = ["{keys}"]'))
    saved = measure.run([etcd.peer.etcdctl, "--endpoints", etcd.endpoint, "snapshot", "save", snapshot])
    first = backstay("run --once")
    keys.write_text(configuration(KEY, "aesgcm:two:b", "identity"))  # a changed key makes a backup due
    return {
        "`etcdctl snapshot save`": saved,
        "the first run of a day": first,
        "a later run": backstay("run --once"),
        "a run with nothing due": backstay("run --once"),
        "the checks alone": measure_checks(snapshot, keys),
    }


def main(arguments: list[str]) -> None:
    """Print the table."""
    store = stores.prepare(int(arguments[0] if arguments else 1024) << 20, stores.cache_directory())
    with tempfile.TemporaryDirectory() as name, contextlib.chdir(name):
        stores.restore(store.path, Path(name, "data"))
        with EtcdProcess(peers.newest(), Path(name, "data")) as etcd:
            add_secrets(etcd.endpoint)
            rows = measure_runs(etcd, Path(name))
    peer = next(iter(rows.values()))
    print(f"| {store.label} | seconds | ratio | processor seconds |\n|---|--:|--:|--:|")
    for label, row in rows.items():
        print(f"| {label} | {row.seconds:.1f} | {row.seconds / peer.seconds:.2f} | {row.processor_seconds:.1f} |")


if __name__ == "__main__":
    main(sys.argv[1:])
