"""Refusals as servers word them: the message decides about the next step where the code means many things."""

import pytest
from obstore.exceptions import BaseError, PermissionDeniedError

from backstay import errors
from backstay.blobs import open_store
from backstay.blobs.azure import AZURE
from backstay.blobs.error_responses import Asked, ServiceCodes, refusal
from backstay.blobs.gcs import GCS
from backstay.blobs.interface import read_all
from backstay.blobs.s3.store import AWS, S3
from backstay.errors import BackstayError, ErrorKind
from tests.support.services.s3_stand_in import S3StandIn

ASKED = Asked("cannot write `a`", "s3://b/p", "b", "a", writing=True)


def refused(service: ServiceCodes, status: int, answer: str) -> BackstayError:
    text = (
        f"Error performing PUT https://s3.test/b/a in 1ms - Server returned non-2xx status code: {status} No: {answer}"
    )
    kind = PermissionDeniedError if status == 403 else BaseError
    return refusal(kind(f"{text}\n\nDebug source:\nexplicit deny"), service, ASKED)


@pytest.mark.parametrize(
    ("service", "status", "code", "message", "kind", "helps"),
    [
        (S3, 403, "AccessDenied", "S3 API Requests must be made to API port.", errors.StorageDenied.kind, "web console"),
        (S3, 403, "AccessDenied", "S3 API Request made to Console port. S3 Requests should be sent to API port.",
         errors.StorageDenied.kind, "web console"),
        (S3, 403, "AccessDenied", "User: x is not authorized to perform: s3:PutObject on resource: &quot;a&quot; because no "
         "identity-based policy allows the s3:PutObject action", errors.StorageDenied.kind, "`s3:PutObject` permission"),
        (S3, 403, "AccessDenied", "User: x is not authorized to perform: s3:PutObject on resource: &quot;a&quot; with an explicit "
         "deny in a resource-based policy", errors.StorageDenied.kind, "`Deny`"),
        (S3, 403, "AccessDenied", "User: x is not authorized to perform: kms:GenerateDataKey on this resource",
         errors.StorageDenied.kind, "KMS key"),
        (S3, 403, "AccessDenied", "Access Denied.", errors.StorageDenied.kind, "grant this access key"),
        (S3, 403, "AccessDenied", "Cannot upload files, storage cap exceeded.", errors.StorageFull.kind, "quota"),
        (S3, 403, "AccessDenied", "Cannot download file, download bandwidth or transaction (Class B) cap exceeded.",
         errors.StorageDenied.kind, "tomorrow"),
        (S3, 403, "InvalidObjectState", "The operation is not valid for the object's storage class", errors.StorageArchived.kind,
         "lifecycle rules"),
        (AZURE, 409, "BlobArchived", "This operation is not permitted on an archived blob.", errors.StorageArchived.kind,
         "lifecycle rules"),
        (S3, 400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded", errors.StorageFull.kind, "quota"),
        (S3, 403, "InvalidAccessKeyId", "Malformed Access Key Id", errors.StorageDenied.kind, "applicationKey"),
        (S3, 403, "SecondLevelDomainForbidden", "Please use virtual hosted style", errors.StorageDenied.kind, "path-style=no"),
        (S3, 403, "PathStyleDomainForbidden", "must be addressed using COS virtual-styled domain.", errors.StorageDenied.kind,
         "path-style=no"),
        (S3, 400, "AuthorizationHeaderMalformed", "the region 'us-east-1' is wrong; expecting 'eu-west-1'",
         errors.StorageFailed.kind, "`region=eu-west-1`"),
        (S3, 400, "InvalidRegionName", "The region name 'cn-north-1' is not valid. Must be one of: wnam, enam, auto",
         errors.StorageFailed.kind, "`region=auto`"),
        (S3, 400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object",
         errors.StorageFailed.kind, "remove `checksum=none`"),
        (AWS, 403, "InvalidAccessKeyId", "The AWS Access Key Id you provided does not exist in our records.",
         errors.StorageDenied.kind, "`endpoint=https://HOST`"),
        (AWS, 404, "NoSuchBucket", "The specified bucket does not exist", errors.StorageAbsent.kind, "`endpoint=https://HOST`"),
        (AZURE, 403, "AuthorizationPermissionMismatch", "not authorized to perform this operation using this permission.",
         errors.StorageDenied.kind, "Storage Blob Data Contributor"),
        (AZURE, 403, "AuthorizationFailure", "This request is not authorized to perform this operation.", errors.StorageDenied.kind,
         "firewall"),
        (GCS, 403, "AccessDenied", "No.</Message><Details>x@y.iam.gserviceaccount.com does not have storage.objects.create "
         "access to the Google Cloud Storage object.</Details><Message>", errors.StorageDenied.kind, "`storage.objects.create`"),
    ],
)  # fmt: skip
def test_the_next_step_is_about_the_cause_that_the_server_names(
    service: ServiceCodes, status: int, code: str, message: str, kind: ErrorKind, helps: str
) -> None:
    error = refused(service, status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>")
    assert (error.kind, helps in error.next_step) == (kind, True), (error, error.next_step)


def test_plain_http_to_a_server_with_tls_is_named() -> None:
    for answer in ("Client sent an HTTP request to an HTTPS server.", "The plain HTTP request was sent to HTTPS port"):
        assert "`https://`" in refused(S3, 400, answer).next_step


@pytest.mark.parametrize(
    ("debug", "why", "helps"),
    [
        ("ProxyAuthRequired", "proxy specified in HTTPS_PROXY", "user name and password"),
        ("dns error", "resolve the host name bkt.s3.eu-1.amazonaws.com", "correct the region"),
        ("operation timed out", "is not responding", "HTTPS_PROXY"),
    ],
)
def test_a_connection_that_fails_names_the_proxy_the_region_or_the_firewall(debug: str, why: str, helps: str) -> None:
    text = f"Error performing PUT https://bkt.s3.eu-1.amazonaws.com/a in 1ms - HTTP error: error sending request\n\n{debug}"
    error = refusal(BaseError(text), S3, ASKED)
    assert isinstance(error, errors.StorageUnreachable)
    assert why in error.why
    assert helps in error.next_step


@pytest.mark.parametrize(
    ("location", "name"),
    [
        ("s3://bucket", "AWS_SECRET_ACCESS_KEY"),
        ("az://box", "AZURE_STORAGE_KEY"),
        ("gs://bucket", "GOOGLE_OAUTH_ACCESS_TOKEN"),
    ],
)
@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ("sesame\n", "ends with a line break"),
        ("sesame\r", "ends with a line break"),
        ("sesame ", "has leading or trailing whitespace"),
        ('"sesame"', "is enclosed in quotation marks"),
        ("\ufeffsesame", "begins with a byte-order mark"),
    ],
)
def test_a_malformed_variable_is_named_without_its_value(location: str, name: str, value: str, cause: str) -> None:
    """`echo KEY | base64` and `docker run --env-file` produce such values."""
    with pytest.raises(errors.StorageDenied, match=f"{name} {cause}") as failure:
        open_store(location, {name: value})
    assert "sesame" not in f"{failure.value} {failure.value.next_step}"


def test_a_variable_of_another_cloud_is_not_checked() -> None:
    with S3StandIn() as server:
        store = open_store(
            server.location(), {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AZURE_X": "c\n"}
        )
        store.put("name", b"content")
        assert read_all(store, "name", limit_bytes=100) == b"content"


def test_an_access_key_outside_ascii_is_rejected() -> None:
    with pytest.raises(BackstayError, match="AWS_ACCESS_KEY_ID is invalid"):
        open_store("s3://bucket", {"AWS_ACCESS_KEY_ID": "k\u00e9y", "AWS_SECRET_ACCESS_KEY": "secret"})


@pytest.mark.parametrize(
    ("word", "named"),
    [("UnknownIssuer", "the specified file"), ("Other(OtherError(CaUsedAsEndEntity))", "the specified CA file")],
)
def test_a_given_authority_is_not_asked_for_again(word: str, named: str) -> None:
    problem = Exception(f"error sending request for https://minio:9000/b InvalidCertificate({word})")
    assert "`ca=" in refusal(problem, S3, ASKED).next_step
    again = refusal(problem, S3, ASKED._replace(has_authority=True))
    assert named in again.why and "`ca=" not in again.next_step
