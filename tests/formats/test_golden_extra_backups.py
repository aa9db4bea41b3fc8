"""What hosts of version 0.8.0 have stored still opens: extra backups, deleted namespaces, and a manual start."""

import json
import re
import shutil
import tarfile
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from backstay.backups.plain.destination import is_extra_file
from backstay.host.manual import saved_etcds
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.samples.golden_extra_backups import HOSTS, START

GOLDEN = Path(__file__).resolve().parents[1] / "data/hosts/extra-backups-96b878ad.tar.xz"
WRITTEN_IN = "/tmp/golden/extra"
REPOSITORIES = ("format-1", "format-2")


@pytest.fixture(scope="module")
def golden(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("golden")
    with tarfile.open(GOLDEN) as archive:
        archive.extractall(directory)
    return directory


@pytest.fixture
def expected(golden: Path, story: str) -> Any:
    return json.loads((golden / story / "expected.json").read_text())


@pytest.fixture
def hosts(golden: Path, story: str, expected: Any, tmp_path: Path) -> Iterator[TimerHosts]:
    """The hosts at the end of their story. Their etcd and the receiver of their alerts are gone."""
    with timer_hosts(tmp_path / story) as moved:
        shutil.copytree(golden / story, moved.root, dirs_exist_ok=True)
        settings = moved.config.read_text().replace(WRITTEN_IN, str(tmp_path))
        settings = re.sub(r"(?m)^alert.*", "", settings)
        moved.config.write_text(re.sub(r"http://[\d.:]+", f"unix://{tmp_path}/gone", settings))
        moved.wait(seconds=(datetime.fromisoformat(expected["now"]) - moved.now()).total_seconds() + 1)
        yield moved


@pytest.mark.parametrize("story", REPOSITORIES)
def test_the_extra_backups_keep_their_mark_and_all_restore(hosts: TimerHosts, expected: Any) -> None:
    assert [one["id"] for one in hosts.backups(extra=True)] == [one["id"] for one in expected["backups"][2:]]
    hosts.must("verify", "near", "--all", "--level", "rebuilt", "--identity", hosts.key)


@pytest.mark.parametrize("story", [*REPOSITORIES, "plain"])
def test_each_host_lists_the_deleted_namespace(hosts: TimerHosts, expected: Any) -> None:
    for host in HOSTS:
        (listed,) = hosts.listed(host)
        (released,) = expected["deletions"][host]
        for field in ("name", "objects", "missing", "deleted", "kept_until"):
            assert listed[field] == released[field]


@pytest.mark.parametrize("story", REPOSITORIES)
def test_the_last_extra_backup_has_the_secret_of_the_day(hosts: TimerHosts) -> None:
    found = hosts.must("kube", "search", "near", "secrets", "today", "--history", "--identity", hosts.key)
    assert "production/today" in found


def test_a_plain_extra_backup_keeps_its_mark(golden: Path) -> None:
    first, *_, last = sorted(golden.glob("plain/files/*.age"))
    assert (is_extra_file(first), is_extra_file(last)) == (False, True)


def test_a_manual_start_has_its_command_line(golden: Path) -> None:
    (saved,) = saved_etcds(golden)
    assert (saved.start.command, saved.etcd.data_dir) == (START.command, Path("/srv/shop/data"))
