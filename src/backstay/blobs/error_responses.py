"""Convert object storage failures into backstay errors that identify the layer that failed and how to fix it.

obstore reports a failure as a single string: its own summary line, followed by the service's XML response or the
connection errors. The string also contains the request, so only the error code, message and address are extracted. The
layers, in request order, are DNS name, address, certificate, signature, permission, bucket and feature.
"""

import html
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlsplit

from obstore.exceptions import AlreadyExistsError, PermissionDeniedError, UnauthenticatedError

from backstay import errors

# Instance metadata endpoints, which provide the credentials for the machine's role.
_ROLE_ADDRESSES = ("169.254.", "metadata.google.internal")
_CONFLICT = 409
_NOT_IMPLEMENTED = 501
_NO_KEY = "NoCredentials: "  # The exception from `https.aws_credentials`, as it appears in obstore's error text.
_IN_BATCH = re.compile(r"delete request failed for key .*\(code: (\d{3})\)")
_NOT_A_STORAGE = "ETag Header missing"
_NAME_AN_AUTHORITY = "add the server's CA certificate (PEM) to the location with `ca=/path/of/ca.pem`"


@dataclass(frozen=True, slots=True)
class ServiceCodes:
    """The terminology and error codes of one object storage service."""

    container: str  # the service's term for a bucket
    container_absent: frozenset[str]
    blob_absent: frozenset[str]
    taken: frozenset[str]
    denied: frozenset[str]
    busy: frozenset[str]
    full: frozenset[str]
    next_steps: Mapping[str, str] = field(default_factory=dict)  # The suggested fix for each error code that has one.
    archived: frozenset[str] = frozenset()  # The object is archived and must be restored before it can be read.
    locked: frozenset[str] = frozenset()  # The object exists and cannot be overwritten or deleted.
    credentials: str = ""  # The suggested fix if no credentials were found.


class Asked(NamedTuple):
    """A description of the failed storage request. `name` is the blob name, which is empty for a listing."""

    what: str
    location: str
    container: str
    name: str
    writing: bool
    has_authority: bool = False  # whether the user specified a CA certificate file


def refusal(problem: Exception, service: ServiceCodes, asked: Asked) -> errors.BackstayError:
    """Convert an obstore exception into the corresponding backstay error."""
    text = str(problem)
    code, status, where = code_of(text), _status(text), asked.location
    why, next_step = _reason(text), step_for(text) or service.next_steps.get(code, "")
    taken = errors.BlobExists(f"`{asked.name}` exists", where=where)
    if code in service.container_absent:
        what = f"the {service.container} `{asked.container}` does not exist"
        return errors.StorageAbsent(what, where=where, next_step=next_step)
    if code in service.taken or (code in service.locked and asked.writing):
        return taken
    # On Azure, deletions are sent as batch requests. An error inside a batch has only an HTTP status and no error code.
    in_batch = _IN_BATCH.search(text) is not None
    if code in service.locked or (in_batch and status in (_CONFLICT, 412)):
        return errors.BlobLocked(asked.what, where=where, why=why)
    if in_batch and status in (401, 403):
        return errors.StorageDenied(asked.what, where=where, why=why)
    if code in service.archived:
        why = f"`{asked.name}` is in an archive storage class, probably because of a lifecycle rule"
        return errors.StorageArchived(asked.what, where=where, why=why)
    if code in service.full or status == 507 or (status != 429 and is_about_quota(text)):
        return errors.StorageFull(asked.what, where=where, why=why)
    if _NO_KEY in text:
        why = text.partition(_NO_KEY)[2].partition("\n")[0]
        return errors.StorageDenied(asked.what, where=where, why=why, next_step=service.credentials)
    if code in service.denied or isinstance(problem, PermissionDeniedError | UnauthenticatedError):
        return errors.StorageDenied(asked.what, where=where, why=why, next_step=next_step)
    if status == _NOT_IMPLEMENTED or code == "NotImplemented":
        return errors.StorageUnsupported(asked.what, where=where, why=why, next_step=next_step)
    if code in service.busy or status in (408, 429) or status >= 500:
        return errors.StorageBusy(asked.what, where=where, why=why)
    if isinstance(problem, AlreadyExistsError) and asked.writing:
        # A failed precondition means that the object already exists. Any other conflict is caused by a concurrent
        # writer and can be retried.
        return errors.StorageBusy(asked.what, where=where, why=why) if status == _CONFLICT else taken
    if isinstance(problem, FileNotFoundError) and (not code or code in service.blob_absent) and not asked.writing:
        return errors.BlobNotFound(f"the object `{asked.name}` does not exist", where=where)
    if status == 0:
        return _unanswered(text, service, asked, why)
    return errors.StorageFailed(asked.what, where=where, why=why, next_step=next_step)


def _unanswered(text: str, service: ServiceCodes, asked: Asked, why: str) -> errors.BackstayError:
    """Build the error for a request that did not get an HTTP error status from the service."""
    what, where = asked.what, asked.location
    if any(address in text for address in _ROLE_ADDRESSES):
        why = "no credentials were provided, and this machine does not have an assigned role that could supply them"
        return errors.StorageDenied(what, where=where, why=why, next_step=service.credentials)
    if "error sending request" in text:
        return _unconnected(text, asked, why)
    if "credential" in text.lower():
        why = "no credentials were provided, and this machine does not have an assigned role that could supply them"
        return errors.StorageDenied(what, where=where, why=why, next_step=service.credentials)
    if _NOT_A_STORAGE in text:
        why = "the server at this address responded but is not a storage API; it may be a web console or a proxy"
        next_step = "set the endpoint in the location to the address and port of the storage API"
        return errors.StorageFailed(what, where=where, why=why, next_step=next_step)
    if "incorrectly configured region" in text:
        why = "the bucket is in a different region"
        next_step = "specify the bucket's region in the location with `region=NAME`"
        return errors.StorageFailed(what, where=where, why=why, next_step=next_step)
    if odd := re.search(r'object with invalid path: [^"\n]*"([^"\n]{1,200})"', text):
        why = f"another application has stored an object here whose name backstay cannot read: {odd[1]}"
        return errors.StorageNameUnreadable(what, where=where, why=why)
    return errors.StorageBrokenOff(what, where=where, why=why)


def _unconnected(text: str, asked: Asked, why: str) -> errors.BackstayError:
    """Build the error for a connection that failed because of DNS, the network or the TLS certificate."""
    found = re.search(r"https?://[^\s,\"]+", text)
    host = urlsplit(found[0]).netloc if found else "the server"
    certificate = re.search(r"InvalidCertificate\(\s*(?:Other\(\s*OtherError\(\s*)?(\w+)", text)
    if certificate:
        why, next_step = _CERTIFICATES.get(
            certificate[1], (f"the server certificate was rejected: {certificate[1]}", "")
        )
        if asked.has_authority and certificate[1] in _DESPITE_AUTHORITY:
            why, next_step = _DESPITE_AUTHORITY[certificate[1]]
        return errors.StorageCertificate(asked.what, where=asked.location, why=f"{host}: {why}", next_step=next_step)
    next_step = ""
    if "dns error" in text:
        why = f"cannot resolve the host name {host}"
        next_step = next((step for end, step in _NAMES if host.endswith(end)), _NAMES[-1][1])
    elif "ProxyAuthRequired" in text or "Tunnel" in text:
        why = f"the proxy specified in HTTPS_PROXY refused the connection to {host}"
        next_step = f"correct HTTPS_PROXY, including a user name and password if the proxy requires them, or add {host} to NO_PROXY"
    elif "operation timed out" in text or "TimedOut" in text:
        why = f"{host} is not responding"
        next_step = (
            "open the port in the firewall; if this host can only reach the storage through a proxy, set HTTPS_PROXY"
        )
    elif "ConnectionRefused" in text:
        why = f"{host} refused the connection"
        next_step = "correct the endpoint in the location, or start the storage server"
    elif "InvalidContentType" in text:
        why = f"{host} does not use TLS"
        next_step = "use `http://` in the endpoint, or connect to the TLS port"
    return errors.StorageUnreachable(asked.what, where=asked.location, why=why, next_step=next_step)


_NAMES = (
    (".amazonaws.com", "correct the region in the location or in AWS_REGION, or check this host's DNS configuration"),
    (".blob.core.windows.net", "correct the account in the location, or check this host's DNS configuration"),
    (".googleapis.com", "check this host's DNS configuration"),
    ("", "correct the endpoint in the location, or check this host's DNS configuration"),
)
"""Host name suffixes, each with the suggested fix if the name cannot be resolved."""
_CERTIFICATES = {
    "UnknownIssuer": ("the server certificate is signed by an unknown CA", _NAME_AN_AUTHORITY),
    "CaUsedAsEndEntity": ("the server certificate is self-signed and is not trusted by this host", _NAME_AN_AUTHORITY),
    "Expired": ("the server certificate has expired", "renew the certificate, or correct this host's clock"),
    "ExpiredContext": ("the server certificate has expired", "renew the certificate, or correct this host's clock"),
    "NotValidYet": ("the server certificate is not yet valid", "correct this host's clock"),
    "NotValidYetContext": ("the server certificate is not yet valid", "correct this host's clock"),
    "NotValidForName": (
        "the server certificate was issued for a different host name",
        "set the endpoint to a host name that is listed in the certificate",
    ),
    "NotValidForNameContext": (
        "the server certificate was issued for a different host name",
        "set the endpoint to a host name that is listed in the certificate",
    ),
}  # fmt: skip
"""Maps each rustls certificate error to an explanation and a suggested fix."""
_DESPITE_AUTHORITY = {
    "UnknownIssuer": (
        "the server certificate is not signed by any CA in the specified file",
        "specify the certificate of the CA that issued the server certificate. If the issuer is an intermediate CA, "
        "the server must also send the intermediate certificate",
    ),
    "CaUsedAsEndEntity": (
        "the server certificate is self-signed, and none of the certificates in the specified CA file lists this "
        "host as a Subject Alternative Name",
        "use the server certificate as the CA file, and set the endpoint to a name that the certificate lists. If "
        "the certificate only has a common name (CN), regenerate it with `openssl req -x509 -addext "
        "subjectAltName=DNS:NAME,IP:ADDRESS`",
    ),
}


def code_of(text: str) -> str:
    """Return the error code from the service's XML response, or an empty string."""
    found = re.search(r"<Code>([A-Za-z0-9.]{1,64})</Code>", text)
    return found[1] if found else ""


def _status(text: str) -> int:
    found = re.search(r"non-2xx status code: (\d{3})", text) or _IN_BATCH.search(text)
    return int(found[1]) if found else 0


def _reason(text: str) -> str:
    """Return the server's error message, or otherwise the cause extracted from obstore's error."""
    code = code_of(text)
    message = re.search(r"<Message>([^<]{1,200})", text)
    if code:
        return f"{html.unescape(message[1])} ({code})" if message else code
    cause = re.search(r'"((?:tcp connect|dns|tls|invalid peer|operation timed)[^"]{0,100})"', text)
    refused = re.search(r'message: "([^"]{1,100})"', text)
    first = text.split("\n", 1)[0].rpartition(" - ")[2].strip(" :")[:200]
    details = [found[1] for found in (cause, refused) if found]
    return ": ".join([first, *details])


# --- the server's message ---
# The code below derives a suggested fix from the server's error message, which is often more specific than the error
# code.
#
# For example, `AccessDenied` is returned for a missing permission, an explicit `Deny` in a policy, a bucket with its
# own KMS key, and even a request to the port of MinIO's web console. Only the message distinguishes these cases.


_DETAILS = "\n\nDebug source:"
"""The marker that starts the debug details in an obstore error message. The text after the marker repeats the whole request."""

_STEPS = tuple(
    (re.compile(pattern, re.IGNORECASE | re.DOTALL), step)
    for pattern, step in (
        (r"made to (?:api|console) port|sent to api port",
         "the endpoint points to the MinIO web console; use the S3 API port instead (usually 9000)"),
        (r"http request (?:was sent )?to (?:an )?https", "use `https://` in the endpoint"),
        (r"explicit deny",
         "a policy denies this request; look for `Deny` in the identity, bucket and organisation policies. If the "
         "policy requires server-side encryption, add `sse=AES256` or `sse=aws:kms` to the location"),
        (r"not authorized to perform: (kms:\w+)",
         "the bucket is encrypted with a KMS key; grant these credentials `\\1` and `kms:Decrypt` on that key"),
        (r"not authorized to perform: ([a-z0-9-]+:\w+)", "grant these credentials the `\\1` permission"),
        (r"does not have (storage\.[\w.]+) access",
         "grant this account the `\\1` permission; the `roles/storage.objectUser` role on the bucket includes all the "
         "permissions that backstay needs"),
        (r"insufficient[^<]{0,30}scope|scope[^<]{0,20}not authorized",
         "grant this machine the `storage-rw` access scope, or set GOOGLE_APPLICATION_CREDENTIALS"),
        (r"content-md5 or x-amz-checksum",
         "the bucket uses Object Lock, which requires checksums; remove `checksum=none` from the location"),
        (r"\bcap exceeded", "increase the cap in your account settings, or try again tomorrow"),
        (r"malformed access key id",
         "create a Backblaze application key, because the master key is not supported. Then set AWS_ACCESS_KEY_ID to "
         "the new keyID and AWS_SECRET_ACCESS_KEY to the new applicationKey"),
        (r"region[^<]{0,60} is wrong; expecting ['\"]([\w-]+)",
         "add the bucket's region to the location: `region=\\1`"),
        (r"region name[^<]{0,60} is not valid\. must be one of:[^<]*\bauto\b", "set `region=auto` in the location"),
    )
)  # fmt: skip
_FULL = re.compile(r"(?:storage cap|quota) exceeded", re.IGNORECASE)
"""Matches messages about an exceeded storage quota. It must not match Backblaze's daily download and transaction caps,
because backstay deletes expired backups when the storage is full.
"""


def step_for(text: str) -> str:
    """Return the suggested fix for the server message in an obstore error, or an empty string if the message is not recognised."""
    answer = _answer(text)
    return next((found.expand(step) for pattern, step in _STEPS if (found := pattern.search(answer))), "")


def is_about_quota(text: str) -> bool:
    """Check whether the server's message reports an exceeded quota. Some services report this with a permission error code."""
    return _FULL.search(_answer(text)) is not None


def _answer(text: str) -> str:
    return html.unescape(text.partition(_DETAILS)[0])
