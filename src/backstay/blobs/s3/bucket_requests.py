"""Requests to an S3 bucket that obstore does not support. botocore builds them, and each one is tried once.

    path style       https://HOST/BUCKET        for most self-hosted servers
    virtual host     https://BUCKET.HOST        for AWS, and the only way at many providers

`listed` lists a bucket in which other programs have created names that obstore refuses, such as `a//b`. If a page of the
listing has one such name, obstore fails to read the whole page, and the backups on that page would not be found.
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
"""Even with the longest names, a page is below the size limit for responses."""


def virtual_host(bucket: str, service: str) -> str:
    """The service's address with the bucket in its host. Raises `LOCATION_INVALID` where the host is an IP address."""
    url = urlsplit(service)
    host = url.hostname or ""
    if host.startswith(f"{bucket.lower()}."):  # the user has already added the bucket
        return f"{url.scheme}://{url.netloc}{url.path}"
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return f"{url.scheme}://{bucket}.{url.netloc}{url.path}"
    raise invalid(f"`path-style=no` requires a host name, but {host} is an IP address; remove `path-style=no`")


class BucketRequests:
    """One bucket at the address `service`. `authority` is the PEM of a private CA; empty means the CAs of the machine."""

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
            # The user may have put the bucket into the host name, and botocore would add it again.
            service if path_style else service.replace(f"://{bucket}.", "://", 1),
            partial(exchange, authority_pem=authority, environment=proxies),
            retries={"total_max_attempts": 1},
            s3={"addressing_style": "path" if path_style else "virtual", "payload_signing_enabled": True},
        )

    def call(self, operation: str, **parameters: Any) -> AwsResponse:
        """Call a method of botocore's S3 client. Raises `StorageUnreachable`, or `StorageDenied` if there are no credentials."""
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
        """Return the declared error for an unexpected response."""
        kind: type[errors.BackstayError] = errors.StorageFailed
        if answer.code in DENIED or answer.status in (401, 403):
            kind = errors.StorageDenied
        elif answer.status >= 500 or answer.status in BUSY:
            kind = errors.StorageBusy
        return kind(what, where=self.location, why=answer.reason)

    def entries(self, page: AwsResponse, field: str, what: str) -> list[Mapping[str, Any]]:
        """Return the objects in `field` of one page of a listing. Raises `STORAGE_*` with the message `what`."""
        if page.status != 200:
            raise self.refused(page, what)
        entries: list[Mapping[str, Any]] = page.fields.get(field, [])
        if not (page.fields and page.body) or any(
            not entry.keys() >= {"Key", "Size", "LastModified"} for entry in entries
        ):
            raise errors.StorageFailed(what, where=self.location, why="the response is not a valid S3 listing")
        return entries


def with_zone(time: datetime) -> datetime:
    """Return `time`, in UTC if the server has omitted the time zone."""
    return time.replace(tzinfo=time.tzinfo or UTC).astimezone(UTC)


def listed(requests: BucketRequests, folder: str, after: str = "") -> Iterator[tuple[str, int, datetime]]:
    """Yield (key, size, time) of every object in `folder` after the key `after`, whatever its name. Raises `STORAGE_*`."""
    start = {"StartAfter": after} if after else {}
    while True:
        page = requests.call("list_objects_v2", Prefix=folder and f"{folder}/", MaxKeys=KEYS_A_PAGE, **start)
        for found in requests.entries(page, "Contents", "cannot list the objects in the bucket"):
            yield found["Key"], found["Size"], with_zone(found["LastModified"])
        if not page.fields.get("IsTruncated") or not page.fields.get("NextContinuationToken"):
            return
        start = {"ContinuationToken": page.fields["NextContinuationToken"]}
