"""Requests through botocore's S3 client, with responses that S3-compatible servers really send."""

import base64
import hashlib
import logging
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.interface import Answer, Lifecycle
from backstay.blobs.s3.bucket_requests import BucketRequests, listed
from backstay.blobs.s3.lifecycle import has_never_had_versions, read_lifecycle
from backstay.https.aws_credentials import AwsCredentials
from backstay.https.connection import HttpResponse
from backstay.runtime.clock import SystemClock

KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": "planted-canary"}
UNTIL = datetime(2030, 1, 2, tzinfo=UTC)


class Bucket:
    """Records each request, and returns the next of `responses` or repeats the last one."""

    def __init__(self) -> None:
        self.responses = [(200, "")]
        self.sent: list[tuple[str, bytes, Mapping[str, str]]] = []

    def exchange(self, method: str, url: str, body: bytes, headers: Mapping[str, str], **_: object) -> HttpResponse:
        self.sent.append((url, body, headers))
        status, text = self.responses.pop(0) if len(self.responses) > 1 else self.responses[0]
        return HttpResponse(status, text.encode(), {"x-amz-bucket-region": "eu-west-1"})

    def requests(self) -> BucketRequests:
        return BucketRequests("bkt", "https://s3.invalid", AwsCredentials(KEYS, SystemClock()), "s3://bkt")


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch) -> Bucket:
    mock = Bucket()
    monkeypatch.setattr("backstay.blobs.s3.bucket_requests.exchange", mock.exchange)
    return mock


def test_a_lock_is_sent_with_md5_and_a_signed_body(bucket: Bucket) -> None:
    bucket.requests().call("put_object_retention", Key="a", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL})
    ((_, body, headers),) = bucket.sent
    assert base64.b64decode(headers["Content-MD5"]) == hashlib.md5(body).digest()
    assert headers["X-Amz-Content-SHA256"] == hashlib.sha256(body).hexdigest()
    assert not [name for name in headers if "checksum" in name.lower()]


@pytest.mark.parametrize(("status", "code"), [(301, "PermanentRedirect"), (503, "SlowDown")])
def test_a_request_is_sent_once(bucket: Bucket, status: int, code: str) -> None:
    bucket.responses = [(status, f"<Error><Code>{code}</Code><Message>no</Message></Error>")]
    assert bucket.requests().call("get_bucket_versioning").reason == f"no ({code})"
    assert len(bucket.sent) == 1


def test_the_settings_of_the_process_are_ignored(
    bucket: Bucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "config").write_text("not a profile")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_PROFILE", "missing")
    monkeypatch.setenv("AWS_USE_FIPS_ENDPOINT", "true")
    monkeypatch.setenv("AWS_DEFAULTS_MODE", "nonsense")
    bucket.requests().call("get_bucket_versioning")
    assert bucket.sent[0][0] == "https://s3.invalid/bkt?versioning"


def test_a_handler_on_the_root_logger_receives_no_token_or_body(
    bucket: Bucket, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    bucket.responses = [(200, "<VersioningConfiguration><Status>planted-canary</Status></VersioningConfiguration>")]
    bucket.requests().call("get_bucket_versioning")
    assert "botocore" in caplog.text
    assert "planted-canary" not in caplog.text


def test_only_enabled_rules_for_untagged_objects_below_the_prefix_are_harmful(bucket: Bucket) -> None:
    tag = "<Tag><Key>a</Key><Value>b</Value></Tag>"
    expires = "<Status>Enabled</Status><Expiration><Days>3</Days></Expiration>"
    rules = {
        "old": f"<Prefix>pre/</Prefix>{expires}",
        "date": "<Filter/><Status>Enabled</Status><Expiration><Date>2030-01-02T00:00:00Z</Date></Expiration>",
        "cold": "<Status>Enabled</Status><Transition><StorageClass>GLACIER</StorageClass></Transition>",
        "versions": "<Status>Enabled</Status><NoncurrentVersionExpiration></NoncurrentVersionExpiration>",
        "other": f"<Filter><Prefix>other/</Prefix></Filter>{expires}",
        "other and": f"<Filter><And><Prefix>other/</Prefix></And></Filter>{expires}",
        "tag": f"<Filter>{tag}</Filter>{expires}",
        "tags": f"<Filter><And>{tag}{tag}</And></Filter>{expires}",
        "off": expires.replace("Enabled", "Disabled"),
    }
    text = "".join(f"<Rule><ID>{name}</ID>{rule}</Rule>" for name, rule in rules.items())
    bucket.responses = [
        (200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
        (200, f"<LifecycleConfiguration>{text}</LifecycleConfiguration>"),
    ]
    assert read_lifecycle(bucket.requests(), "pre/") == Lifecycle(
        harmful_rules=(
            "the lifecycle rule 'old' deletes objects after 3 days",
            "the lifecycle rule 'date' deletes objects starting on 2030-01-02",
            "the lifecycle rule 'cold' moves objects to the GLACIER storage class, from which they cannot be read directly",
        ),
        is_versioned=True,
        expires_versions=Answer.YES,
    )


@pytest.mark.parametrize("body", ["<ListBucketResult/>", "not XML", ""])
def test_a_response_to_another_request_leaves_the_settings_unknown(bucket: Bucket, body: str) -> None:
    bucket.responses = [(200, body)]
    assert read_lifecycle(bucket.requests(), "") == Lifecycle()
    assert not has_never_had_versions(bucket.requests())


def page(key: str, size: str = "1", more: str = "") -> tuple[int, str]:
    entry = f"<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2030-01-02T00:00:00</LastModified></Contents>"
    return 200, f"<ListBucketResult><EncodingType>url</EncodingType>{entry}{more}</ListBucketResult>"


def test_a_listing_is_read_in_pages(bucket: Bucket) -> None:
    more = "<IsTruncated>true</IsTruncated><NextContinuationToken>next</NextContinuationToken>"
    bucket.responses = [page("a//b+%C3%BC", more=more), page("a/c")]
    assert list(listed(bucket.requests(), "a")) == [("a//b ü", 1, UNTIL), ("a/c", 1, UNTIL)]
    assert "continuation-token=next" in bucket.sent[1][0]


@pytest.mark.parametrize("response", [(200, "not XML"), (200, ""), page("a", size="many"), (200, "<R><Contents/></R>")])
def test_an_invalid_listing_is_an_error(bucket: Bucket, response: tuple[int, str]) -> None:
    bucket.responses = [response]
    with pytest.raises(errors.StorageFailed):
        list(listed(bucket.requests(), "a"))
