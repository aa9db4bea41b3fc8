"""`recover` finds its source on a real S3 server."""

import shlex
from contextlib import closing
from pathlib import Path

import pyrage
import pytest

from backstay.backups.deploy.environment import environment_file
from backstay.blobs import open_store, parse_location
from tests.support.harness import peers
from tests.support.hosts.past_host import Host, host, past, problems
from tests.support.services.blob_servers import S3Server

__all__ = ["host", "past"]


@pytest.mark.extended
def test_plain_copies_in_a_bucket_are_read_with_the_credentials_of_the_units(host: Host, tmp_path: Path) -> None:
    host.has_directory("crashed", is_damaged=True)
    (tmp_path / "s3").mkdir()
    with S3Server(peers.tool("versitygw"), tmp_path / "s3") as server:
        with closing(open_store(parse_location(server.location()), server.environment)) as store:
            store.put("etcd-backup-20231114-200000.db", (host.past.place / "first.db").read_bytes())
            store.put("etcd-backup-20231114-210000.db.zst.age", b"only its key opens it")
        settings = host.plane.path("/etc/backstay")
        settings.mkdir()
        recipient = pyrage.x25519.Identity.generate().to_public()
        (settings / "backstay.toml").write_text(
            f'[repositories.far]\nlocation = "{server.location()}"\nform = "plain"\nrecipients = ["{recipient}"]\n'
        )
        (settings / "backstay.env").write_text(environment_file(server.environment))
        plan = host.plan()
        assert plan["source"].endswith(f"/etcd-backup-20231114-200000.db + the WAL in {host.data}")
        assert "not checked because a private key is required" in problems(plan).values()
        assert host.plan(*shlex.split(plan["sources"][0]["options"]))["why_incomplete"].endswith(
            "a private key is required"
        )
