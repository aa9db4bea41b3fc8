"""Send the S3 requests that obstore does not support, using botocore without retries. Both addressing styles are
supported:

    path style       https://HOST/BUCKET        used by most self-hosted servers
    virtual host     https://BUCKET.HOST        used by AWS and required by many providers

This module can also list a bucket (see `listed`). Other tools may create keys that obstore rejects, such as `a//b`. One
such key makes obstore fail on the entire listing page, which would hide the backups on that page.
"""

import ipaddress
import os
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from backstay import errors
from backstay.blobs.endpoint import invalid
from backstay.https.aws_client import AwsClient, AwsResponse
from backstay.https.aws_credentials import AwsCredentials, NoCredentials
from backstay.https.request import NoAnswer, exchange

BUSY = (429, 503)
DENIED = frozenset(
    {"AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "RequestTimeTooSkewed"}
)
KEYS_A_PAGE = 500
"""The number of keys per listing page, which keeps a response under the size limit even with long key names."""


def virtual_host(bucket: str, service: str) -> str:
    """Return the virtual-hosted-style URL for `bucket`. Raise `LocationInvalid` if the service's host is an IP address."""
    url = urlsplit(service)
    host = url.hostname or ""
    if host.startswith(f"{bucket.lower()}."):  # The endpoint already includes the bucket name.
        return f"{url.scheme}://{url.netloc}{url.path}"
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return f"{url.scheme}://{bucket}.{url.netloc}{url.path}"
    raise invalid(f"`path-style=no` requires a host name, but {host} is an IP address; remove `path-style=no`")


class BucketRequests:
    """A client for one S3 bucket at the URL `service`. `authority` is a private CA certificate in PEM format, or empty
    to use the system CAs.
    """

    def __init__(
        self,
        bucket: str,
        service: str,
        credentials: AwsCredentials,
        location: str,
        *,
        path_style: bool = True,
        authority: str = "",
        proxies: Mapping[str, str] = os.environ,
    ) -> None:
        self._bucket = bucket
        self.location = location
        self._client = AwsClient(
            "s3",
            credentials,
            # Strip the bucket from the host name if the user included it, because botocore would add it again.
            service if path_style else service.replace(f"://{bucket}.", "://", 1),
            partial(exchange, authority_pem=authority, environment=proxies),
            retries={"total_max_attempts": 1},
            s3={"addressing_style": "path" if path_style else "virtual", "payload_signing_enabled": True},
        )

    def call(self, operation: str, **parameters: Any) -> AwsResponse:
        """Call an operation on botocore's S3 client. Raise `StorageUnreachable` if the server does not respond, or
        `StorageDenied` if there are no credentials.
        """
        try:
            return self._client.call(operation, Bucket=self._bucket, **parameters)
        except NoCredentials as problem:
            raise errors.StorageDenied(
                "no usable credentials were found for the bucket",
                where=self.location,
                why=str(problem),
                next_step="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or assign an IAM role to the pod or machine",
            ) from problem
        except NoAnswer as problem:
            raise errors.StorageUnreachable(
                "the S3 server is not responding", where=self.location, why=str(problem)
            ) from problem

    def refused(self, answer: AwsResponse, what: str) -> errors.BackstayError:
        """Convert an unexpected response into a storage error."""
        kind: type[errors.BackstayError] = errors.StorageFailed
        if answer.code in DENIED or answer.status in (401, 403):
            kind = errors.StorageDenied
        elif answer.status >= 500 or answer.status in BUSY:
            kind = errors.StorageBusy
        return kind(what, where=self.location, why=answer.reason)

    def entries(self, page: AwsResponse, field: str, what: str) -> list[Mapping[str, Any]]:
        """Return the entries in `field` of a listing page. Raise a storage error with the message `what` if the
        response is not a valid listing.
        """
        if page.status != 200:
            raise self.refused(page, what)
        entries: list[Mapping[str, Any]] = page.fields.get(field, [])
        if not (page.fields and page.body) or any(
            not entry.keys() >= {"Key", "Size", "LastModified"} for entry in entries
        ):
            raise errors.StorageFailed(what, where=self.location, why="the response is not a valid S3 listing")
        return entries


def with_zone(time: datetime) -> datetime:
    """Convert `time` to UTC, assuming UTC if the server omitted the time zone."""
    return time.replace(tzinfo=time.tzinfo or UTC).astimezone(UTC)


def listed(requests: BucketRequests, folder: str, after: str = "") -> Iterator[tuple[str, int, datetime]]:
    """Yield (key, size, modification time) for every object in `folder` after the key `after`, including keys that
    obstore rejects. Raise a storage error on failure.
    """
    start = {"StartAfter": after} if after else {}
    while True:
        page = requests.call("list_objects_v2", Prefix=folder and f"{folder}/", MaxKeys=KEYS_A_PAGE, **start)
        for found in requests.entries(page, "Contents", "cannot list the objects in the bucket"):
            yield found["Key"], found["Size"], with_zone(found["LastModified"])
        if not page.fields.get("IsTruncated") or not page.fields.get("NextContinuationToken"):
            return
        start = {"ContinuationToken": page.fields["NextContinuationToken"]}
