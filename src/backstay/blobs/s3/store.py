"""A blob store driver for S3 and compatible servers such as Ceph, MinIO and versitygw, built on obstore (see
`object_store`).

Object Lock requests are sent by the `object_lock` module because obstore does not support them.

The parts of an interrupted upload may remain and incur charges unless the bucket has an AbortIncompleteMultipartUpload
lifecycle rule.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import TYPE_CHECKING

from obstore.store import S3Store

from backstay import errors
from backstay.blobs.error_responses import ServiceCodes
from backstay.blobs.interface import Answer, BlobStore, Bytes, Content, Features, Lifecycle, can_repeat, locked, pieces
from backstay.blobs.object_store import PART_ATTEMPTS, ObjectBlobStore, client_options, retry_config
from backstay.blobs.s3.bucket_requests import BucketRequests, listed, virtual_host
from backstay.blobs.s3.lifecycle import read_lifecycle
from backstay.blobs.s3.object_lock import ObjectLocks
from backstay.blobs.s3.versions import read_versions
from backstay.https.aws_credentials import AwsCredentials
from backstay.https.proxies import UnsupportedProxy, proxy_for
from backstay.https.self_signed import Relay, is_own_authority
from backstay.runtime.clock import SystemClock

if TYPE_CHECKING:  # These types are defined only in obstore's type stubs.
    from obstore.store import S3Config, S3Credential

_HOST_HAS_BUCKET = "add `path-style=no` to the location, because this server only accepts virtual-hosted-style requests"
S3 = ServiceCodes(
    container="bucket",
    container_absent=frozenset({"NoSuchBucket"}),
    blob_absent=frozenset({"NoSuchKey"}),
    # versitygw returns ObjectParentIsFile for the key `a/b` if an object named `a` exists.
    taken=frozenset({"PreconditionFailed", "ObjectParentIsFile"}),
    denied=frozenset(
        {"AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "RequestTimeTooSkewed"}
    ),
    busy=frozenset(
        {
            "SlowDown",
            "ServiceUnavailable",
            "InternalError",
            "RequestTimeout",
            "ConditionalRequestConflict",
            "OperationAborted",
        }
    ),
    full=frozenset(
        {
            "QuotaExceeded",
            "InsufficientStorage",
            "XMinioStorageFull",
            "XMinioAdminBucketQuotaExceeded",
            "EntityTooLarge",
        }
    ),
    locked=frozenset({"ObjectLockedByBucketPolicy"}),
    archived=frozenset({"InvalidObjectState"}),
    next_steps={
        "AccessDenied": "grant this access key permission to list the bucket and to get, put and delete objects; if a policy "
        "requires server-side encryption, add `sse=AES256` or `sse=aws:kms` to the location",
        "InvalidAccessKeyId": "the server does not recognise this access key; "
        "correct AWS_ACCESS_KEY_ID or the endpoint in the location",
        "SignatureDoesNotMatch": "check that AWS_SECRET_ACCESS_KEY belongs to this access key. If it does, check whether a "
        "proxy in front of the storage server rewrites the `Host` header",
        "ExpiredToken": "these temporary credentials have expired; obtain new ones",
        "RequestTimeTooSkewed": "correct this host's clock, which is off by more than 15 minutes",
        "AuthorizationHeaderMalformed": "specify the bucket's region in the location with `region=NAME`",
        "InvalidRegionName": "specify the bucket's region in the location with `region=NAME`",
        "InvalidBucketName": "correct the bucket name after `s3://`",
        "SecondLevelDomainForbidden": _HOST_HAS_BUCKET,
        "PathStyleDomainForbidden": _HOST_HAS_BUCKET,
        "NotImplemented": "if the server does not support request checksums, add `checksum=none` to the location",
    },
    credentials="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (with sudo, use --preserve-env=NAME), or assign an "
    "IAM role to this machine",
)
_ELSEWHERE = "if the bucket is not hosted on AWS, add `endpoint=https://HOST` to the location"
AWS = replace(
    S3,
    next_steps={
        **S3.next_steps,
        "InvalidAccessKeyId": f"{_ELSEWHERE}; otherwise correct AWS_ACCESS_KEY_ID",
        "NoSuchBucket": f"{_ELSEWHERE}; otherwise create the bucket or correct its name",
    },
)
"""The S3 error codes and suggested fixes for a location that does not specify an endpoint. The suggestions mention the
endpoint because users of S3-compatible servers often forget to set it.
"""


@dataclass(frozen=True, slots=True)
class S3Options:
    """The location and connection settings of an S3 bucket. Secrets are omitted from `repr`."""

    bucket: str
    credentials: AwsCredentials = field(repr=False)
    prefix: str = ""
    endpoint: str = ""  # empty for AWS
    region: str = "us-east-1"
    path_style: bool = True
    allow_http: bool = False
    checksum: str = "SHA256"  # If empty, only the request signature protects uploads against corruption.
    authority: bytes = field(default=b"", repr=False)  # a private CA certificate in PEM format
    lock_mode: str = "governance"  # one of `object_lock.MODES`
    encryption: str = ""  # the server-side encryption requested for each upload
    encryption_key: str = ""
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def service(self) -> str:
        """The service URL, without the bucket name or a trailing slash."""
        return self.endpoint.rstrip("/") or self.credentials.s3_address()


class S3BlobStore(ObjectBlobStore):
    """A blob store backed by the objects under a prefix in an S3 bucket."""

    def __init__(self, options: S3Options) -> None:
        at = f" at {options.endpoint}" if options.endpoint else ""
        self._relay: Relay | None = None
        if is_own_authority(options.authority, options.endpoint):
            try:
                proxy = proxy_for(options.endpoint, options.proxies)
            except UnsupportedProxy as problem:
                raise errors.StorageUnreachable(str(problem), next_step="correct HTTPS_PROXY") from problem
            self._relay = Relay(options.endpoint, options.authority, proxy)
        through = self._relay.address if self._relay else ""
        self._part_options = options
        super().__init__(
            S3 if options.endpoint else AWS,
            _bucket(options, through, retries=0),
            lambda: _bucket(self._part_options, through, retries=PART_ATTEMPTS),
            name=options.bucket,
            prefix=options.prefix,
            location=f"s3://{options.bucket}/{options.prefix}{at}",
            synced=Answer.UNKNOWN if options.endpoint else Answer.YES,
            has_authority=bool(options.authority),
        )
        self._clock = SystemClock()
        self._requests = BucketRequests(
            options.bucket,
            options.service,
            options.credentials,
            self.location,
            path_style=options.path_style,
            authority=options.authority.decode(),
            proxies=options.proxies,
        )
        self._locks = ObjectLocks(self._requests, options.lock_mode)

    def features(self) -> Features:
        return replace(super().features(), locks=Answer.UNKNOWN)

    def lifecycle(self) -> Lifecycle:
        return read_lifecycle(self._requests, self._above)

    def older_versions(self) -> Sequence[BlobStore] | None:
        return read_versions(self, self._requests, self._above)

    def _put_large(self, name: str, content: Content, stream: Iterator[Bytes]) -> int:
        try:
            return super()._put_large(name, content, stream)
        except errors.StorageUnsupported:
            # Cloudflare R2 accepts a SHA-256 checksum for a whole object but not for a part, so retry without it. Each
            # part is still covered by the request signature.
            if not self._part_options.checksum or not can_repeat(content):
                raise
            self._part_options = replace(self._part_options, checksum="")
            return super()._put_large(name, content, pieces(content))

    def delete(self, name: str) -> None:
        if self._locks.refusal() is None:
            until = self._until(name)
            if until is not None and until > self._clock.now():
                raise locked(self, name, until)
        super().delete(name)

    def lock(self, name: str, until: datetime) -> None:
        self._locks.lock(self._path(name), until)

    def locked_until(self, name: str) -> datetime | None:
        return self._locks.until(self._path(name))

    def close(self) -> None:
        if self._relay is not None:
            self._relay.close()

    def _until(self, name: str) -> datetime | None:
        try:
            return self.locked_until(name)
        except errors.BlobNotFound:
            return None

    def _objects(self, folder: str, after: str) -> Iterator[tuple[str, int, datetime]]:
        """List objects with obstore, falling back to botocore if the bucket contains a key that obstore rejects."""
        try:
            yield from list(super()._objects(folder, after))
        except errors.StorageNameUnreadable:
            yield from listed(self._requests, folder, after)


def _bucket(options: S3Options, relay: str, *, retries: int) -> S3Store:
    config: S3Config = {"region": options.region, "virtual_hosted_style_request": not options.path_style}
    config["disable_bulk_delete"] = True  # Not all servers support bulk deletion.
    endpoint = options.service if options.path_style else virtual_host(options.bucket, options.service)
    if relay:
        endpoint = endpoint.replace("https://", "http://", 1)
    # Set both options, because `aws_endpoint_url_s3` takes precedence and obstore reads it from the environment if it
    # is unset.
    config["endpoint"] = config["aws_endpoint_url_s3"] = endpoint
    if options.checksum:
        config["checksum_algorithm"] = options.checksum
    if options.encryption:
        config["server_side_encryption"] = options.encryption
    if options.encryption_key:
        config["sse_kms_key_id"] = options.encryption_key
    client = client_options(
        endpoint, options.proxies, allow_http=options.allow_http, authority=options.authority, relay=relay
    )
    retrying = retry_config(retries)
    own = options.credentials.own
    if own is None:
        provider = _credential_provider(options.credentials)
        return S3Store(
            options.bucket, config=config, client_options=client, retry_config=retrying, credential_provider=provider
        )
    config["access_key_id"], config["secret_access_key"] = own.key_id, own.secret
    if own.token:
        config["session_token"] = own.token
    return S3Store(options.bucket, config=config, client_options=client, retry_config=retrying)


def _credential_provider(credentials: AwsCredentials) -> Callable[[], S3Credential]:
    """Return a callback that provides the credentials that botocore finds, for example in a profile or an IAM role.
    obstore calls it again when they expire.
    """

    def current_credential() -> S3Credential:
        found = credentials.current()
        asks = found.credentials
        return {
            "access_key_id": asks.key_id,
            "secret_access_key": asks.secret,
            "token": asks.token or None,
            "expires_at": found.until,
        }

    return current_credential
