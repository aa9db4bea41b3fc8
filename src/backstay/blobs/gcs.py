"""A blob store in a bucket of Google Cloud Storage, through obstore (see `object_store`), which uses Google's XML interface.

The credentials are searched in this order. The variables are those of Google's own tools:

    CLOUDSDK_AUTH_ACCESS_TOKEN (or GOOGLE_OAUTH_ACCESS_TOKEN): a token, which is not renewed
    GOOGLE_APPLICATION_CREDENTIALS: the key file of a service account, or a file from `gcloud auth application-default login`
    if neither is set: the file that `gcloud auth application-default login` has written, else the service account of the
    machine or pod

If an object is written twice within a second, Google may refuse the second write, which raises `StorageBusy`.
The parts of an interrupted upload may stay and cost money. A lifecycle rule of the bucket
(AbortIncompleteMultipartUpload) deletes them.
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

if TYPE_CHECKING:  # these names exist only in type stubs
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
    """The address of the bucket, and the credentials. `repr` shows no secret."""

    bucket: str
    prefix: str = ""
    endpoint: str = ""  # empty: Google
    token: str = field(default="", repr=False)
    credentials_file: str = ""
    allow_http: bool = False
    authority: bytes = field(default=b"", repr=False)  # PEM of a private certificate authority
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)


class GcsBlobStore(ObjectBlobStore):
    """Objects below a prefix of one bucket. Raises `StorageDenied` for a credentials file that cannot be used."""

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
    """Read the options from a location and an environment.

    Raises `LocationInvalid`, and `StorageDenied` for an unreadable file.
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
    # Every option is set explicitly, because otherwise obstore reads variables of the process.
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
        # The message does not repeat the text of obstore, which may contain secrets.
        why = (
            "the file is neither a service account key nor a credentials file created by `gcloud auth "
            "application-default login`"
        )
        what = "the Google Cloud credentials cannot be used"
        raise errors.StorageDenied(what, where=options.credentials_file, why=why) from problem
