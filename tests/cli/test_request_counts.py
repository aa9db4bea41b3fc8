"""What `status` and a drill ask of a bucket, where each request and each byte costs money."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness.sampling import few
from tests.support.services.s3_stand_in import S3StandIn

KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "long-secret"}


@pytest.fixture
def bucket() -> Iterator[S3StandIn]:
    with S3StandIn() as server:
        yield server


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


def upload_backups(cli: RepositoryCli, bucket: S3StandIn, cluster: Cluster, count: int) -> None:
    for number in range(count):
        cluster.put(b"/key", b"%d" % number)
        cli.back_up(cluster)
    cli.json("verify", cli.place, "-i", cli.key)
    files = (path for path in cli.place.rglob("*") if path.is_file())
    bucket.objects |= {f"pre/{path.relative_to(cli.place)}": path.read_bytes() for path in files}


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("backups", few([24, 720], 1))
def test_status_reads_only_what_is_new_and_still_notices_a_deleted_backup(
    cli: RepositoryCli, bucket: S3StandIn, backups: int
) -> None:
    def requests(status: int = 0) -> int:
        bucket.asked.clear()
        assert cli.run("status", bucket.location(), "-i", cli.key, **KEYS) == status, cli.out + cli.err
        return len(bucket.asked)

    cluster = Cluster()
    upload_backups(cli, bucket, cluster, backups)
    assert requests() > backups
    repeated = requests()
    assert repeated <= 20, [path for _, path, _ in bucket.asked]
    upload_backups(cli, bucket, cluster, 1)
    assert repeated < requests() <= repeated + 4  # one is for the record
    del bucket.objects[max(name for name in bucket.objects if "/manifests/" in name)]
    requests(status=6)


@pytest.mark.slow
def test_a_test_restore_downloads_each_byte_once(cli: RepositoryCli, bucket: S3StandIn) -> None:
    cluster = Cluster()
    for number in range(8):
        cluster.put(b"/large/%d" % number, os.urandom(500_000))
    upload_backups(cli, bucket, cluster, 2)
    assert cli.run("verify", bucket.location(), "--level", "rebuilt", "-i", cli.key, **KEYS) == 0, cli.err
    runs = {name: len(content) for name, content in bucket.objects.items() if name.startswith("pre/runs/")}
    ranges = [headers["range"] for method, path, headers in bucket.asked if method == "GET" and "/pre/runs/" in path]
    downloaded = sum(int(last) - int(first) + 1 for first, last in re.findall(r"bytes=(\d+)-(\d+)", " ".join(ranges)))
    needed = sum(size for name, size in runs.items() if "/entries/" not in name)
    assert needed <= downloaded < 1.02 * needed  # the search for a footer reads 64 KiB
    assert len(ranges) <= 3 * len(runs)
