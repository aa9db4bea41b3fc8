"""The set-ups that the manual recommends, from `config init` to a restore: on MinIO, on Azurite, and on imitations of others."""

import hashlib
import hmac
import json
import re
import uuid
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from backstay import errors
from backstay.blobs import open_store
from backstay.blobs.azure import AZURE
from backstay.blobs.error_responses import Asked, refusal
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.services.blob_servers import AzureServer, MinioServer
from tests.support.services.s3_stand_in import Refusal, S3StandIn

MANUAL = Path(__file__).parents[2] / "docs/reference/storages.md"


class Host(RepositoryCli):
    """A host whose commands get the same `variables`."""

    variables: dict[str, str]

    def run(self, *arguments: object, **environment: str) -> int:
        return super().run(*arguments, **self.variables, **environment)

    def set_up(self, location: str, *options: str) -> int:
        return self.run("config", "init", "--to", location, *options)

    def edit(self, old: str, new: str) -> None:
        file = self.directory / "backstay.toml"
        file.write_text(file.read_text().replace(old, new))

    def back_up_and_restore(self) -> None:
        assert self.run("run", "--now") == 0, self.out + self.err
        self.json("restore", "near", "--to", f"{uuid.uuid4()}.db", "-i", "operator.key")


@pytest.fixture
def host(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, etcd: Etcd) -> Host:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    host = Host(tmp_path, capsys)
    host.variables = {
        "PATH": "",
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": "long-secret",
        **etcd.environment,
    }
    return host


@pytest.fixture(scope="module")
def minio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MinioServer]:
    with MinioServer(peers.tool("minio"), tmp_path_factory.mktemp("minio")) as server:
        yield server


def create_bucket(minio: MinioServer, host: Host, name: str, statements: str, *more: Mapping[str, Any]) -> str:
    """A bucket, and a user with the named statements of the manual's policy. Returns the location."""
    (text,) = re.findall(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    policy = json.loads(text.replace("BUCKET", name))
    policy["Statement"] = [*(own for own in policy["Statement"] if own["Sid"] in statements.split()), *more]
    (file := host.directory / "policy.json").write_text(json.dumps(policy))
    minio.mc("mb", f"s3/{name}", *(["--with-lock"] if "Lock" in statements else []))
    minio.mc("admin", "user", "add", "s3", name, "long-secret")
    minio.mc("admin", "policy", "create", "s3", name, file)
    minio.mc("admin", "policy", "attach", "s3", name, "--user", name)
    host.variables["AWS_ACCESS_KEY_ID"] = name
    return f"s3://{name}/etcd?endpoint={minio.endpoint}"


def test_the_smallest_policy_is_enough_even_if_it_requires_encryption(minio: MinioServer, host: Host) -> None:
    deny = {
        "Effect": "Deny",
        "Action": ["s3:PutObject"],
        "Resource": ["arn:aws:s3:::smallest/*"],
        "Condition": {"Null": {"s3:x-amz-server-side-encryption": ["true"]}},
    }
    location = create_bucket(minio, host, "smallest", "List Store", deny)
    assert host.set_up(location) == errors.StorageDenied.kind.exit_status
    assert "sse=" in host.err
    assert host.set_up(f"{location}&sse=aws:kms&sse-key=own") == 0, host.err
    host.back_up_and_restore()
    host.back_up_and_restore()


@pytest.mark.parametrize("default", ["compliance", "none", "governance"])
def test_every_backup_is_locked_for_its_whole_time(minio: MinioServer, host: Host, default: str) -> None:
    location = create_bucket(minio, host, default, "List Store Delete Lock Warn")
    minio.mc("ilm", "rule", "add", f"s3/{default}", "--noncurrent-expire-days", "1")
    if default != "none":
        minio.mc("retention", "set", "--default", default, "1d", f"s3/{default}")
    assert host.set_up(location) == 0, host.err
    host.edit("[repositories.near]", "[repositories.near]\nlock = true")
    host.back_up_and_restore()
    host.edit(location, f"{location}&lock=compliance")
    assert host.run("run", "--now") == (3 if default == "governance" else 0), host.out
    store = open_store(location, host.variables)
    needed = [blob.name for blob in store.list() if re.match(r"back.*json|trust|keys|manifests|runs.*/base", blob.name)]
    for name in needed:
        until = store.locked_until(name)
        assert until is not None
        assert until > datetime.now(UTC) + timedelta(days=20), name
    newest = minio.mc("retention", "info", f"s3/{default}/etcd/{store.list('manifests/')[-1].name}")
    assert ("GOVERNANCE" if default == "governance" else "COMPLIANCE") in newest


def test_harmful_lifecycle_rules_and_versions_that_stay_are_named(minio: MinioServer, host: Host) -> None:
    location = create_bucket(minio, host, "rules", "List Store Delete Warn")
    minio.mc("version", "enable", "s3/rules")
    minio.mc("ilm", "rule", "add", "s3/rules", "--expire-days", "30")
    minio.mc("ilm", "rule", "add", "s3/rules", "--expire-days", "7", "--prefix", "etcd-logs/")
    assert host.set_up(location) == 0, host.err
    said = " ".join(host.err.split())
    assert "after 30 days" in said
    assert "after 7 days" not in said
    assert "the bucket is versioned" in said


def test_azure_without_the_right_to_delete(host: Host) -> None:
    with AzureServer(peers.tool("azurite"), host.directory) as server:
        fields = {"sp": "racwl", "se": "2200-01-01T00:00:00Z", "sv": "2019-12-12", "sr": "c"}
        resource = f"/blob/{server.ACCOUNT}/{server.CONTAINER}"
        signed = "\n".join((fields["sp"], "", fields["se"], resource, "", "", "", fields["sv"], "c", *[""] * 6))
        fields["sig"] = b64encode(hmac.new(b64decode(server.KEY), signed.encode(), hashlib.sha256).digest()).decode()
        token = urlencode(fields)
        host.variables |= {"AZURE_STORAGE_ACCOUNT": server.ACCOUNT, "AZURE_STORAGE_SAS_TOKEN": token}
        assert host.set_up(server.location("etcd")) == 0, host.err
        host.back_up_and_restore()
        with pytest.raises(errors.StorageDenied, match="cannot delete") as denied:
            open_store(server.location("etcd"), host.variables).delete("backstay.json")
    # Azurite has no retention policies. Azure sends the same answer for them, with another status.
    immutable = Exception(str(denied.value.__cause__).replace("403", "409"))
    assert refusal(immutable, AZURE, Asked("", "", "", "name", writing=False)).kind is errors.BlobLocked.kind


@pytest.mark.parametrize("status", [501, 400])
def test_a_storage_without_conditional_writes_takes_one_writer(host: Host, status: int) -> None:
    """As Backblaze B2 and Alibaba OSS are reported to answer."""
    with S3StandIn(lambda _, __, headers: (status, "NotImplemented") if "if-none-match" in headers else None) as server:
        assert host.set_up(server.location()) == errors.RepositoryUnsafe.kind.exit_status
        assert "--single-writer" in host.err
        assert host.set_up(server.location(), "--single-writer") == 0, host.err
        host.back_up_and_restore()


def test_the_bucket_locks_of_r2_and_its_parts_without_checksums(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def as_r2(method: str, path: str, headers: Mapping[str, str]) -> Refusal | None:
        if method in ("PUT", "DELETE") and path.removeprefix("/backups/") in server.objects:
            return 409, "ObjectLockedByBucketPolicy"
        is_part = method == "PUT" and path.endswith("/large")
        return (501, "NotImplemented") if is_part and "x-amz-checksum-sha256" in headers else None

    with S3StandIn(as_r2) as server:
        assert host.set_up(server.location()) == 0, host.err
        host.back_up_and_restore()
        monkeypatch.setattr("backstay.blobs.object_store.SINGLE_REQUEST_BYTES", 10)
        monkeypatch.setattr("backstay.blobs.s3.store.PART_ATTEMPTS", 0)
        open_store(server.location(), host.variables).put("large", bytes(100), create_only=False)
        assert server.objects["pre/large"] == bytes(100)
