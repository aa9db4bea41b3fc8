"""`doctor` knows the backups of the etcd that it examines, however it has found that etcd."""

import random
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import pytest

from backstay.durable import LocalDisk
from backstay.history.fingerprint import Fingerprint, KeyTable
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.host import LocalHost, Process
from backstay.jobs.recovery import doctor_search
from backstay.repository.points.source import RecordIndex
from backstay.resolve.clusters import reach
from backstay.resolve.connection_options import ConnectionSettings
from tests.support.harness.sampling import few


@pytest.mark.parametrize("seed", few(range(12), 4))
@pytest.mark.parametrize("way", ["named", "usual address", "process"])
def test_an_etcd_without_an_installation_has_its_own_backups_and_no_others(
    way: str, seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The seed draws the spellings of the address, and the clusters of the configuration. Every fourth lacks this etcd.

    With an odd seed, the process is always visible, and backstay.toml has its second address.
    """
    chance = random.Random(seed)
    port = 2379 if way == "usual address" else chance.randrange(3000, 6000)
    is_configured = seed % 4 != 0
    ports = [*chance.sample(range(1, 1000), chance.randint(not is_configured, 2)), *[port] * is_configured]
    chance.shuffle(ports)

    def url(port: int, *other_hosts: str) -> str:
        return f"http://{chance.choice(('127.0.0.1', 'localhost', *other_hosts))}:{port}"

    second = {port: f"http://10.0.0.5:{port}"} if seed % 2 else {}
    flag = chance.choice("= ").join(("--listen-client-urls", ",".join((url(port, "0.0.0.0"), *second.values()))))
    process = Process(7, "etcd", ("etcd", *flag.split()), 0, variables={"PWD": "/srv"})
    monkeypatch.setattr(LocalHost, "processes", lambda _: (process,) * (way == "process" or bool(second)))
    monkeypatch.setattr("backstay.runtime.machine.default_endpoint", lambda: "127.0.0.1:2379")
    monkeypatch.setattr(doctor_search, "reach", partial(reach, listens=lambda _: way == "usual address"))
    monkeypatch.setattr("backstay.resolve.clusters.addresses_with_server", lambda _: [])
    monkeypatch.chdir(tmp_path)
    clusters = (configure_cluster(tmp_path / f"of-{each}", second.get(each) or url(each)) for each in ports)
    (tmp_path / "backstay.toml").write_text(f'state_dir = "{tmp_path}/state"' + "".join(clusters))
    for each in ports:
        remember_backup(tmp_path / "state", f"of-{each}")

    connection = ConnectionSettings(endpoints=(url(port),) if way == "named" else None)
    search = doctor_search.search_for(connection, None, None, (), LocalHost(tmp_path), {})
    assert search.repositories == (f"of-{port}",) * is_configured
    assert [last.cluster for last in search.last_backups] == [f"of-{port}"] * is_configured


def remember_backup(state: Path, cluster: str) -> None:
    taken, at = datetime.now(UTC), Fingerprint(revision=1, records=RecordIndex(), keys=KeyTable())
    backup = LastBackup(id="1", name="1", cluster=cluster, location=cluster, time=taken, members=(), state=at)
    LastBackups(state, cluster, cluster, LocalDisk()).add(backup, None)


def configure_cluster(repository: Path, url: str) -> str:
    """Make a stub of `repository`. Returns the tables of backstay.toml for it, and for a cluster at `url` that uses it."""
    repository.mkdir()
    (repository / "backstay.json").touch()
    return f"""
        [repositories.{repository.name}]
        location = "{repository}"
        [clusters.{repository.name}]
        endpoints = ["{url}"]
        tier = "production"
        repositories = ["{repository.name}"]
    """
