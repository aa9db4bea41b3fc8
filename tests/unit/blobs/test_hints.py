"""Places as scp, restic and rclone spell them."""

from pathlib import Path

import pytest

from backstay.blobs import parse_location
from backstay.blobs.hints import translated
from backstay.errors import BackstayError


@pytest.mark.parametrize(
    ("typed", "ours"),
    [
        ("backup@nas:etcd", "sftp://backup@nas/~/etcd"),
        ("nas:/srv/etcd", "sftp://nas/srv/etcd"),
        ("sftp:user@host:etcd", "sftp://user@host/~/etcd"),
        ("s3:bucket", "s3://bucket"),
        ("s3:s3.amazonaws.com/bucket/etcd", "s3://bucket/etcd"),
        ("s3:https://minio.example:9000/bucket/etcd", "s3://bucket/etcd?endpoint=https://minio.example:9000"),
        ("gs:bucket:/etcd", "gs://bucket/etcd"),
        ("azure:container:/etcd", "az://container/etcd"),
    ],
)
def test_a_place_of_another_program_is_refused_with_our_spelling(
    typed: str, ours: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As a path, `backup@nas:etcd` would be a local directory, and the backups would never leave the host."""
    monkeypatch.chdir(tmp_path)
    with pytest.raises(BackstayError) as refused:
        parse_location(typed)
    assert f"use `{ours}`" in refused.value.next_step
    assert parse_location(ours).scheme != "file"


def test_a_directory_with_such_a_name_goes_on_working(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "backup@nas:etcd").mkdir()
    assert parse_location("backup@nas:etcd").scheme == "file"
    assert parse_location("./new@nas:etcd").path == "./new@nas:etcd"


def test_a_password_is_not_repeated() -> None:
    assert "secret" not in translated("user:secret@host:etcd")


@pytest.mark.parametrize("path", ["/mnt/a:b", "./a:b", "plain", "folder/with:colon", "~/etcd"])
def test_the_path_of_a_directory_is_left_alone(path: str) -> None:
    assert translated(path) == ""


@pytest.mark.parametrize(
    ("typed", "helps"),
    [
        ("arn:aws:s3:::backups/etcd/*", "s3://backups/etcd`"),
        ("s3://arn:aws:s3:::backups", "s3://backups`"),
        (
            "https://backups.nyc3.digitaloceanspaces.com/etcd",
            "s3://backups/etcd?endpoint=https://nyc3.digitaloceanspaces.com&region=nyc3",
        ),
        (
            "https://b.s3.eu-central-003.backblazeb2.com",
            "s3://b?endpoint=https://s3.eu-central-003.backblazeb2.com&region=eu-central-003",
        ),
        ("s3://s3.fr-par.scw.cloud/b/etcd", "s3://b/etcd?endpoint=https://s3.fr-par.scw.cloud&region=fr-par"),
        ("s3://minio:9000/b/etcd", "s3://b/etcd?endpoint=https://minio:9000"),
        ("b2://b/etcd", "s3://b/etcd?endpoint=https://s3.REGION.backblazeb2.com"),
        ("minio://b/etcd", "s3://b/etcd?endpoint=https://SERVER"),
        ("rclone:drive:etcd", "rclone copy"),
        ("webdav://nas/etcd", "rclone copy"),
        ("nas:/export/etcd", "mount the share"),
    ],
)
def test_the_next_step_for_an_address_of_a_provider_leads_to_its_bucket(typed: str, helps: str) -> None:
    with pytest.raises(BackstayError) as refused:
        parse_location(typed)
    assert helps in refused.value.next_step
