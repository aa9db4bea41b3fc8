"""What the timers of 0.9.0 and 0.10.0 have stored still opens: their batches, their reports, and the remembered rules."""

import json
import re
import shutil
import tarfile
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.samples.golden_timer_archive import COUNTER, HOSTS

GOLDEN = Path(__file__).resolve().parents[1] / "data/hosts"
WRITTEN_IN = "/tmp/golden/timer"


@pytest.fixture(scope="module", params=["0191edaa", "1e60d5540"])
def golden(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("golden")
    with tarfile.open(GOLDEN / f"timer-archive-{request.param}.tar.xz") as archive:
        archive.extractall(directory)
    return directory


@pytest.fixture
def expected(golden: Path) -> Any:
    return json.loads((golden / "expected.json").read_text())


@pytest.fixture
def hosts(golden: Path, expected: Any, tmp_path: Path) -> Iterator[TimerHosts]:
    """The hosts at the end of their story. Their etcd and the receiver of their alerts are gone."""
    with timer_hosts(tmp_path / "timer") as moved:
        shutil.copytree(golden, moved.root, dirs_exist_ok=True)
        settings = moved.config.read_text().replace(WRITTEN_IN, str(moved.root))
        settings = re.sub(r"(?m)^alert.*", "", settings)
        moved.config.write_text(re.sub(r"http://[\d.:]+", f"unix://{tmp_path}/gone", settings))
        moved.wait(seconds=(datetime.fromisoformat(expected["now"]) - moved.now()).total_seconds() + 1)
        yield moved


def test_every_revision_of_the_day_is_read(hosts: TimerHosts, expected: Any) -> None:
    for number, revision in enumerate(expected["revisions"]):
        assert hosts.must("get", f"near@{revision}", COUNTER, "--identity", hosts.key).split()[-1] == str(number)


def test_a_restore_has_the_last_batch(hosts: TimerHosts, expected: Any) -> None:
    hosts.must("restore", "near", "--to", "restored.db", "--identity", hosts.key)
    assert json.loads(hosts.must("keys", "restored.db", "-o", "json")) == expected["keys"]


def test_the_batches_have_the_secret_of_the_day(hosts: TimerHosts) -> None:
    found = hosts.must("kube", "history", "near", "secret/today", "-n", "production", "--identity", hosts.key)
    assert "created" in found and "deleted" in found


@pytest.mark.parametrize("host", HOSTS)
def test_each_host_knows_what_it_knew(host: str, hosts: TimerHosts, expected: Any) -> None:
    (today,) = json.loads(hosts.must("status", "-o", "json", host=host))
    released = expected["status"][host]
    assert (today["changes"], today["last_point"]) == (released["changes"], released["last_point"])
    assert [one["name"] for one in today["deletions"]["listed"]] == ["production"]
