"""Requests to an S3 bucket that obstore does not support. Each request is signed, tried once, and fails with a declared error.

    path style       https://HOST/BUCKET        for most self-hosted servers
    virtual host     https://BUCKET.HOST        for AWS, and the only way at many providers

`listed` lists a bucket in which other programs have created names that obstore refuses, such as `a//b`. If a page of the
listing has one such name, obstore fails to read the whole page, and the backups on that page would not be found.
"""

import hashlib
import ipaddress
import os
import re
from base64 import b64encode
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from urllib.parse import quote, unquote_plus, urlsplit
from xml.etree import ElementTree

from backstay import errors
from backstay.blobs.endpoint import invalid
from backstay.https.aws_credentials import AwsCredentials, NoCredentials
from backstay.https.connection import HttpResponse
from backstay.https.request import NoAnswer, exchange
from backstay.https.signature_v4 import Scope, signed_headers
from backstay.runtime.clock import Clock


def virtual_host(bucket: str, service: str) -> str:
    """The service's address with the bucket in its host. Raises `LocationInvalid` where the host is an IP address."""
    url = urlsplit(service)
    host = url.hostname or ""
    if host.startswith(f"{bucket.lower()}."):  # the user has already added the bucket
        return f"{url.scheme}://{url.netloc}{url.path}"
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return f"{url.scheme}://{bucket}.{url.netloc}{url.path}"
    raise invalid(f"`path-style=no` needs a host name, but {host} is an IP address: remove `path-style=no`")


def bucket_address(bucket: str, service: str, *, path_style: bool) -> str:
    """The address of the bucket, without a slash at its end."""
    return f"{service}/{bucket}" if path_style else virtual_host(bucket, service)


BUSY = (429, 503)
DENIED = frozenset(
    {"AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "RequestTimeTooSkewed"}
)
_CODE = re.compile(rb"<Code>([A-Za-z0-9.]{1,64})</Code>")
_MESSAGE = re.compile(rb"<Message>([^<]{1,200})")


class BucketRequests:
    """One bucket, by its address. `authority` is the PEM of a private CA; empty means the CAs of the machine."""

    def __init__(
        self,
        address: str,
        region: str,
        credentials: AwsCredentials,
        clock: Clock,
        authority: str,
        location: str,
        proxies: Mapping[str, str] = os.environ,
    ) -> None:
        self._proxies = proxies
        self._place, self._scope = urlsplit(address), Scope(region, "s3")
        self._credentials, self._clock, self._authority = credentials, clock, authority
        self.location = location

    def ask(self, method: str, path: str, query: str, body: bytes = b"") -> HttpResponse:
        """The answer; `query` is in canonical form. Raises `StorageUnreachable`, and `StorageDenied` without credentials."""
        address = self._place
        # Escape every byte that is reserved in S3, in the request and in the signed text.
        target = quote(f"{address.path.rstrip('/')}/{path}", safe="/-_.~")
        headers = {"Host": address.netloc, "X-Amz-Content-Sha256": hashlib.sha256(body).hexdigest()}
        if body:
            headers["Content-MD5"] = b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        try:
            signed = signed_headers(
                self._credentials.current().credentials, self._scope, headers, body, self._clock.now(),
                method=method, path=target, query=query,
            )  # fmt: skip
            url = f"{address.scheme}://{address.netloc}{target}?{query}"
            return exchange(method, url, body, signed, authority_pem=self._authority, environment=self._proxies)
        except NoCredentials as problem:
            raise errors.StorageDenied(
                "backstay found no usable credentials for the bucket",
                where=self.location,
                why=str(problem),
                next_step="set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod or machine a role",
            ) from problem
        except NoAnswer as problem:
            raise errors.StorageUnreachable(
                "the server of the bucket does not answer", where=self.location, why=str(problem)
            ) from problem

    def refused(self, answer: HttpResponse, what: str) -> errors.BackstayError:
        """The declared error for an unexpected answer."""
        make: type[errors.BackstayError] = errors.StorageFailed
        if code_of(answer) in DENIED or answer.status in (401, 403):
            make = errors.StorageDenied
        elif answer.status >= 500 or answer.status in BUSY:
            make = errors.StorageBusy
        return make(what, where=self.location, why=reason_of(answer))


def code_of(answer: HttpResponse) -> str:
    """The code of an error answer, or empty."""
    found = _CODE.search(answer.body)
    return found[1].decode() if found else ""


def reason_of(answer: HttpResponse) -> str:
    """The message of the server, else its code or status."""
    code, message = code_of(answer), _MESSAGE.search(answer.body)
    return f"{message[1].decode('utf-8', 'replace')} ({code})" if message else code or f"status {answer.status}"


_KEYS_A_PAGE = 500  # even with the longest names, a page is below the size limit for answers


def listed(requests: BucketRequests, folder: str, after: str = "") -> Iterator[tuple[str, int, datetime]]:
    """(key, size, time) of every object in `folder` after the key `after`, also with unusual names. Raises `STORAGE_*`."""
    token = ""
    while True:
        asked = {"encoding-type": "url", "list-type": "2", "max-keys": str(_KEYS_A_PAGE)}
        if folder:
            asked["prefix"] = f"{folder}/"
        if token:
            asked["continuation-token"] = token
        elif after:
            asked["start-after"] = after
        query = "&".join(f"{name}={quote(asked[name], safe='-_.~')}" for name in sorted(asked))
        answer = requests.ask("GET", "", query)
        if answer.status != 200:
            raise requests.refused(answer, "cannot list the objects in the bucket")
        try:
            page = ElementTree.fromstring(answer.body)
            for found in page.findall("{*}Contents"):
                time = datetime.fromisoformat(_text(found, "LastModified").replace("Z", "+00:00"))
                time = time if time.tzinfo is not None else time.replace(tzinfo=UTC)
                yield unquote_plus(_text(found, "Key")), int(_text(found, "Size")), time
            token = _text(page, "NextContinuationToken") if _text(page, "IsTruncated") == "true" else ""
        except (ElementTree.ParseError, ValueError) as problem:
            raise errors.StorageFailed(
                "cannot list the objects in the bucket",
                where=requests.location,
                why="the server's answer is not a list of objects in S3's format",
            ) from problem
        if not token:
            return


def _text(element: ElementTree.Element, name: str) -> str:
    return element.findtext(f"{{*}}{name}") or ""
