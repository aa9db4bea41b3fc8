"""Locations of blob stores: what is understood, what is refused and why, and what a location becomes."""

import json
import os
import pwd
import sys
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs import location, open_store, parse_location
from backstay.blobs.azure import AzureBlobStore, azure_options
from backstay.blobs.gcs import GcsBlobStore, gcs_options
from backstay.blobs.interface import Answer
from backstay.blobs.local import LocalStore
from backstay.blobs.s3.store import S3BlobStore
from backstay.blobs.sftp.store import SftpStore


@pytest.mark.parametrize(
    ("text", "normal"),
    [
        ("/mnt/backups", "/mnt/backups"),
        ("backups", "backups"),
        ("file:///mnt/with%20space", "/mnt/with space"),
        ("s3://Bucket.Name/a/b/", "s3://Bucket.Name/a/b"),
        ("s3://bucket", "s3://bucket/"),
        ("s3://bucket/a?endpoint=https://s3.example&region=eu-1&path-style=yes&checksum=none", "s3://bucket/a"),
        ("az://container/a/b?account=name", "az://container/a/b"),
        ("gs://bucket/a/b", "gs://bucket/a/b"),
        ("sftp://user@host:2222/srv/backups", "sftp://user@host:2222/srv/backups"),
        ("sftp://host/~/backups", "sftp://host/~/backups"),
        ("sftp://[::1]:22/srv", "sftp://[::1]:22/srv"),
    ],
)
def test_a_location_is_understood(text: str, normal: str) -> None:
    assert str(parse_location(text)) == normal


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "empty"),
        ("ftp://host/a", "not one of file, s3, az, gs, sftp"),
        ("sftp://user:sesame@host/a", "password"),
        ("s3://key:sesame@bucket/a", "password"),
        ("s3:///a", "bucket is missing"),
        ("s3://bucket:99/a", "endpoint"),
        ("s3://bucket/a?colour=red", "colour"),
        ("s3://bucket/a#b", "%23"),
        ("az:///a", "container is missing"),
        ("az://container:99/a", "endpoint"),
        ("az://container/a?region=eu-1", "region"),
        ("az://container/a", "account is missing"),
        ("az://container/a?account=name&endpoint=http://azure.example/name", "plain HTTP"),
        ("az://container/a?account=name&allow-http=yes", "endpoint"),
        ("gs:///a", "bucket is missing"),
        ("gs://bucket/a?account=name", "account"),
        ("gs://bucket/a?endpoint=http://google.example", "plain HTTP"),
        ("gs://bucket/a?allow-http=yes", "endpoint"),
        ("sftp://host", "directory is missing"),
        ("sftp:///srv", "host is missing"),
        ("sftp://host:port/srv", "[Pp]ort"),
        ("sftp://host/srv?region=x", "region"),
        ("file://elsewhere/a", "absolute"),
        ("s3://bucket/a?endpoint=http://s3.example", "plain HTTP"),
        ("s3://bucket/a?endpoint=s3.example", "URL"),
        ("s3://bucket/a?endpoint=https://s3.example&path-style=maybe", "yes"),
        ("s3://bucket/a?checksum=md5", "checksum"),
        ("s3://bucket/a?allow-http=yes", "endpoint"),
    ],
)
def test_a_wrong_location_is_refused_with_the_reason(text: str, says: str) -> None:
    with pytest.raises(errors.BackstayError, match=says) as caught:
        open_store(text, {})
    assert isinstance(caught.value, errors.LocationInvalid)
    assert "sesame" not in str(caught.value)


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("https://backups.s3.eu-west-1.amazonaws.com/etcd", "s3://backups/etcd?region=eu-west-1"),
        ("s3://backups.s3.amazonaws.com/etcd", "s3://backups/etcd"),
        ("https://s3.eu-west-1.amazonaws.com/backups/etcd", "s3://backups/etcd?region=eu-west-1"),
        ("https://name.blob.core.windows.net/backups/etcd?sig=sesame", "az://backups/etcd?account=name"),
        ("https://storage.googleapis.com/backups/etcd", "gs://backups/etcd"),
        ("https://minio:9000/backups/etcd", "s3://backups/etcd?endpoint=https://minio:9000"),
        ("ssh://me@nas/srv/etcd", "sftp://me@nas/srv/etcd"),
    ],
)
def test_an_address_from_a_browser_or_another_program_is_answered_with_its_location(typed: str, meant: str) -> None:
    with pytest.raises(errors.BackstayError) as caught:
        parse_location(typed)
    assert caught.value.next_step == f"use `{meant}`"
    parse_location(meant)


def test_a_prefix_climbs_nowhere() -> None:
    with pytest.raises(errors.BackstayError) as caught:
        parse_location("s3://bucket/a/../b")
    assert isinstance(caught.value, errors.BlobNameInvalid)


def test_each_scheme_has_its_driver(tmp_path: Path) -> None:
    assert isinstance(open_store(str(tmp_path), {}), LocalStore)
    for endpoint in ("http://127.0.0.1:9000", "http://[::1]:9000", "http://localhost:1", "https://s3.example"):
        assert isinstance(open_store(f"s3://bucket/a?endpoint={endpoint}", {}), S3BlobStore)
    assert isinstance(open_store("s3://bucket/a?endpoint=http://s3.example&allow-http=yes", {}), S3BlobStore)
    assert isinstance(open_store("s3://bucket", {"AWS_ENDPOINT_URL_S3": "https://s3.example"}), S3BlobStore)
    store = open_store(
        "sftp://host/~/backups", {"USER": "me", "HOME": str(tmp_path), "BACKSTAY_SFTP_PASSWORD": "sesame"}
    )
    assert isinstance(store, SftpStore)
    assert store.location == "sftp://me@host:22/backups"
    assert "sesame" not in repr(store._connection.options)
    store.close()


@pytest.mark.usefixtures("without_sandbox")
def test_a_unit_of_systemd_finds_the_known_hosts_of_its_account(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("HOME")
    store = open_store("sftp://host/backups", {"BACKSTAY_SFTP_PASSWORD": "sesame"})  # neither HOME nor USER
    assert isinstance(store, SftpStore)
    account = pwd.getpwuid(os.geteuid())
    assert (store._connection.options.user, store._connection.options.known_hosts) == (
        account.pw_name,
        Path(account.pw_dir) / ".ssh" / "known_hosts",
    )
    store.close()


def test_azure_uses_the_settings_of_its_own_tools() -> None:
    key = "c2VzYW1l"
    options = azure_options("container", "a", {"account": "name"}, {"AZURE_STORAGE_KEY": key})
    assert (options.account, options.account_key, options.endpoint) == ("name", key, "")
    assert key not in repr(options)
    store = AzureBlobStore(options)
    assert store.location == "az://container/a in account name"
    assert store.features().synced_on_return is Answer.YES
    for environment in (
        {"AZURE_STORAGE_SAS_TOKEN": "?sv=2024&sig=c2VzYW1l"},
        {"AZURE_TENANT_ID": "t", "AZURE_CLIENT_ID": "c", "AZURE_CLIENT_SECRET": "s"},
        {"AZURE_TENANT_ID": "t", "AZURE_CLIENT_ID": "c", "AZURE_FEDERATED_TOKEN_FILE": "/token"},
        {},
    ):
        assert isinstance(
            open_store("az://container", {"AZURE_STORAGE_ACCOUNT": "name", **environment}), AzureBlobStore
        )
    connection = (
        f"DefaultEndpointsProtocol=https;AccountName=name;AccountKey={key};EndpointSuffix=core.chinacloudapi.cn"
    )
    options = azure_options("container", "", {}, {"AZURE_STORAGE_CONNECTION_STRING": connection})
    assert (options.account, options.account_key) == ("name", key)
    assert options.endpoint == "https://name.blob.core.chinacloudapi.cn"


@pytest.mark.parametrize(
    ("variable", "value", "kind"),
    [
        ("AZURE_STORAGE_KEY", "no Base64: sesame", errors.StorageDenied.kind),
        ("AZURE_STORAGE_CONNECTION_STRING", "sesame", errors.LocationInvalid.kind),
        ("AZURE_STORAGE_CONNECTION_STRING", "AccountName=other;AccountKey=sesame", errors.LocationInvalid.kind),
        ("AZURE_STORAGE_CONNECTION_STRING", "BlobEndpoint=http://azure.example/name", errors.LocationInvalid.kind),
    ],
)
def test_wrong_secrets_of_azure_are_refused_and_not_repeated(variable: str, value: str, kind: errors.ErrorKind) -> None:
    with pytest.raises(errors.BackstayError) as caught:
        open_store("az://container/a?account=name", {variable: value})
    assert caught.value.kind is kind
    assert "sesame" not in str(caught.value)


def test_google_uses_the_settings_of_its_own_tools(tmp_path: Path) -> None:
    options = gcs_options("bucket", "a", {}, {"CLOUDSDK_AUTH_ACCESS_TOKEN": "sesame"})
    assert "sesame" not in repr(options)
    store = GcsBlobStore(options)
    assert store.location == "gs://bucket/a"
    assert store.features().synced_on_return is Answer.YES
    login = tmp_path / "login.json"
    person = {"type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": "t"}
    login.write_text(json.dumps(person))
    assert isinstance(open_store("gs://bucket", {"GOOGLE_APPLICATION_CREDENTIALS": str(login)}), GcsBlobStore)
    login.write_text('{"type": "sesame"}')
    for file in (login, tmp_path / "absent.json"):
        with pytest.raises(errors.BackstayError) as caught:
            open_store("gs://bucket", {"GOOGLE_APPLICATION_CREDENTIALS": str(file)})
        assert isinstance(caught.value, errors.StorageDenied)
        assert "sesame" not in str(caught.value)


def test_half_an_access_key_is_refused() -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        with pytest.raises(errors.BackstayError, match="is set, but") as caught:
            open_store("s3://bucket", {name: "sesame"})
        assert isinstance(caught.value, errors.StorageDenied)
        assert "sesame" not in str(caught.value)


@pytest.mark.parametrize(
    ("place", "receipt", "command"),
    [
        ("pipx/venvs/backstay", "pipx_metadata.json", "env PIPX_HOME={root}/pipx pipx inject backstay asyncssh`"),
        ("uv/tools/backstay", "uv-receipt.toml", "`uv pip install --python {python} asyncssh`"),
        ("venv", "pyvenv.cfg", "`{python} -m pip install asyncssh`"),
        # The .deb, the .rpm and the archive have no pip, and leave asyncssh out because of its license.
        ("lib", "without-pip", "`pip install --no-deps --target {source} asyncssh`"),
    ],
)
def test_the_command_for_a_missing_package_fits_the_installation(
    place: str, receipt: str, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / place).mkdir(parents=True)
    (tmp_path / place / receipt).touch()
    monkeypatch.setattr("sys.prefix", str(tmp_path / place))
    monkeypatch.setitem(sys.modules, "backstay.blobs.sftp.connection", None)
    monkeypatch.setattr("backstay.blobs.hints.find_spec", lambda name: None if receipt == "without-pip" else object())
    with pytest.raises(errors.BackstayError) as raised:
        open_store("sftp://nas.invalid/etcd", {})
    assert isinstance(raised.value, errors.StorageDriverMissing)
    source = Path(location.__file__).parents[2]
    assert command.format(root=tmp_path, python=sys.executable, source=source) in raised.value.next_step


@pytest.mark.parametrize(
    ("parameter", "step"), [("verify-ssl=n", "`ca=/path"), ("endpoints=x", "checksum, endpoint, ")]
)
def test_an_unknown_parameter_is_answered_with_the_known_ones(parameter: str, step: str) -> None:
    with pytest.raises(errors.BackstayError) as caught:
        parse_location(f"s3://bucket/a?{parameter}")
    assert step in caught.value.next_step


@pytest.mark.parametrize("text", ["sftp://host/a?password=sesame@sesame", "sftp://me:sesame?sesame@host/a"])
def test_a_secret_that_contains_a_delimiter_is_not_quoted(text: str) -> None:
    with pytest.raises(errors.LocationInvalid) as caught:
        parse_location(text)
    assert "sesame" not in f"{caught.value} {caught.value.where} {caught.value.why}"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("s3://bucket/a?endpoint=https://s3.example", "s3://bucket/a/one.db?endpoint=https://s3.example"),
        ("az://container/a?account=name", "az://container/a/one.db?account=name"),
        ("/mnt/look at this", "/mnt/look at this/one.db"),
    ],
)
def test_a_displayed_location_can_be_used_in_a_suggested_command(text: str, expected: str) -> None:
    environment = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AZURE_STORAGE_KEY": "c2VzYW1l"}
    assert location.as_argument(open_store(text, environment).location, "one.db") == expected
