"""A blob store driver for Google Cloud Storage, built on obstore (see `object_store`), which uses the XML API.

Credentials are tried in the following order, using the same environment variables as Google's tools:

* CLOUDSDK_AUTH_ACCESS_TOKEN or GOOGLE_OAUTH_ACCESS_TOKEN: an access token, which is not refreshed.
* GOOGLE_APPLICATION_CREDENTIALS: a service account key or a file from `gcloud auth application-default login`.
* The default file written by `gcloud auth application-default login`.
* The service account of the machine or pod.

Google may reject a second write to the same object within one second, which raises `StorageBusy`. The parts of an
interrupted upload may remain and incur charges unless the bucket has an AbortIncompleteMultipartUpload lifecycle rule.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from obstore.exceptions import BaseError
from obstore.store import GCSStore

from backstay import errors
from backstay.blobs.endpoint import authority_of, first_of, is_plain_http, unreadable
from backstay.blobs.error_responses import ServiceCodes
from backstay.blobs.interface import Answer
from backstay.blobs.object_store import PART_ATTEMPTS, ObjectBlobStore, client_options, retry_config
from backstay.https.proxies import proxy_variables

if TYPE_CHECKING:  # This type is defined only in obstore's type stubs.
    from obstore.store import GCSConfig

GOOGLE = "https://storage.googleapis.com"
GCS = ServiceCodes(
    container="bucket",
    container_absent=frozenset({"NoSuchBucket"}),
    blob_absent=frozenset({"NoSuchKey"}),
    taken=frozenset({"PreconditionFailed"}),
    denied=frozenset(
        {
            "AccessDenied",
            "AccountProblem",
            "AuthenticationRequired",
            "ExpiredToken",
            "InvalidSecurity",
            "SignatureDoesNotMatch",
            "UserProjectAccountProblem",
        }
    ),
    busy=frozenset({"SlowDown", "ServiceUnavailable", "InternalError", "RequestTimeout"}),
    full=frozenset({"EntityTooLarge"}),
    next_steps={
        "AccessDenied": "grant this account the `roles/storage.objectUser` role on the bucket",
        "ExpiredToken": "obtain a new token, or set GOOGLE_APPLICATION_CREDENTIALS so that credentials are refreshed automatically",
    },
    credentials="run `gcloud auth application-default login` as the user who runs backstay, or set "
    "GOOGLE_APPLICATION_CREDENTIALS (with sudo, use --preserve-env=NAME)",
)


@dataclass(frozen=True, slots=True)
class GcsOptions:
    """The location and credentials of a GCS bucket. Secrets are omitted from `repr`."""

    bucket: str
    prefix: str = ""
    endpoint: str = ""  # empty for Google's public endpoint
    token: str = field(default="", repr=False)
    credentials_file: str = ""
    allow_http: bool = False
    authority: bytes = field(default=b"", repr=False)  # a private CA certificate in PEM format
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)


class GcsBlobStore(ObjectBlobStore):
    """A blob store backed by the objects under a prefix in a GCS bucket. The constructor raises `StorageDenied` if the
    credentials file is unusable.
    """

    def __init__(self, options: GcsOptions) -> None:
        at = f" at {options.endpoint}" if options.endpoint else ""
        super().__init__(
            GCS,
            _bucket(options, retries=0),
            lambda: _bucket(options, retries=PART_ATTEMPTS),
            name=options.bucket,
            prefix=options.prefix,
            location=f"gs://{options.bucket}/{options.prefix}{at}",
            synced=Answer.UNKNOWN if options.endpoint else Answer.YES,
        )


def gcs_options(bucket: str, prefix: str, parameters: Mapping[str, str], environment: Mapping[str, str]) -> GcsOptions:
    """Build the GCS options from a location and environment variables.

    Raise `LocationInvalid` if the location is invalid, or `StorageDenied` if a credentials or CA file cannot be read.
    """
    endpoint = parameters.get("endpoint", "")
    allow_http = is_plain_http(endpoint, parameters)
    token = first_of(environment, "CLOUDSDK_AUTH_ACCESS_TOKEN", "GOOGLE_OAUTH_ACCESS_TOKEN")
    credentials_file = "" if token else environment.get("GOOGLE_APPLICATION_CREDENTIALS", "")
    if credentials_file:
        try:
            Path(credentials_file).open("rb").close()
        except OSError as problem:
            raise unreadable("GOOGLE_APPLICATION_CREDENTIALS", credentials_file, problem) from problem
    authority = authority_of(parameters, environment)
    return GcsOptions(
        bucket,
        prefix,
        endpoint.rstrip("/"),
        token,
        credentials_file,
        allow_http,
        authority,
        proxy_variables(environment),
    )


def _bucket(options: GcsOptions, *, retries: int) -> GCSStore:
    # Set every option explicitly, because obstore reads unset options from the process environment.
    config: GCSConfig = {"base_url": options.endpoint or GOOGLE, "skip_signature": False}
    if options.token:
        config["bearer_token"] = options.token
    if options.credentials_file:
        config["application_credentials"] = options.credentials_file
    client = client_options(
        options.endpoint or GOOGLE, options.proxies, allow_http=options.allow_http, authority=options.authority
    )
    try:
        return GCSStore(options.bucket, config=config, client_options=client, retry_config=retry_config(retries))
    except BaseError as problem:
        # Do not include obstore's error text, because it may contain secrets.
        why = (
            "the file is neither a service account key nor a credentials file created by `gcloud auth "
            "application-default login`"
        )
        what = "the Google Cloud credentials cannot be used"
        raise errors.StorageDenied(what, where=options.credentials_file, why=why) from problem
