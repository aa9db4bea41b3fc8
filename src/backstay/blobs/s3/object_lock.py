"""S3 Object Lock support, implemented with botocore because obstore does not provide it.

Buckets with Object Lock are versioned, and a DELETE without a version ID only adds a delete marker.
`S3BlobStore.delete` therefore checks the lock's expiry first.

A user with `s3:BypassGovernanceRetention` can remove a `GOVERNANCE` lock. A `COMPLIANCE` lock cannot be removed before
it expires.
"""

from datetime import UTC, datetime
from typing import NamedTuple

from backstay import errors
from backstay.blobs.s3.bucket_requests import BUSY, BucketRequests, with_zone
from backstay.https.aws_client import AwsResponse

MODES = ("governance", "compliance")
_NONE = frozenset({"NoSuchObjectLockConfiguration"})
"""The error code that AWS returns for an object without a lock. Other servers do not distinguish this case from a
bucket that does not support locks, and return one of the codes in `_CANNOT`.
"""
_CANNOT = frozenset(
    {
        "ObjectLockConfigurationNotFoundError", "InvalidBucketObjectLockConfiguration", "NotImplemented", "MethodNotAllowed",
        "InvalidRequest", "InvalidBucketState",
    }
)  # fmt: skip


class _Retention(NamedTuple):
    mode: str
    until: datetime


class ObjectLocks:
    """Manages the object locks of one bucket, without retrying requests. Methods may raise `LockUnsupported`,
    `BlobNotFound` or a storage error.
    """

    def __init__(self, requests: BucketRequests, mode: str) -> None:
        self._requests, self._mode = requests, mode
        self._asked = False
        self._default_mode = ""
        self._refusal: errors.BackstayError | None = None

    def refusal(self) -> errors.BackstayError | None:
        """Check whether the bucket supports Object Lock. Return None if it does, or otherwise the error that explains
        why not (`LockUnsupported` or `StorageDenied`). The result is cached.

        Servers without Object Lock reject the check in many different ways, so an error response is normally taken to
        mean that locks are unavailable. Other operations still work. If the server is busy or unreachable, the error is
        raised instead and the next call tries again.
        """
        if not self._asked:
            self._refusal = self._find_refusal()
            self._asked = True
        return self._refusal

    def _find_refusal(self) -> errors.BackstayError | None:
        answer = self._requests.call("get_object_lock_configuration")
        if answer.status in BUSY or answer.code == "InternalError":
            raise self._error(answer, "")
        configuration = answer.fields.get("ObjectLockConfiguration", {})
        if configuration.get("ObjectLockEnabled") == "Enabled":
            self._default_mode = configuration.get("Rule", {}).get("DefaultRetention", {}).get("Mode", "").lower()
            return None
        if answer.status in (401, 403):
            return self._error(answer, "")
        return self._unsupported(
            answer.reason if answer.status != 200 else "the bucket was created without Object Lock"
        )

    def until(self, path: str) -> datetime | None:
        """Return the lock expiry of the object at `path`, or None if it has no lock."""
        retention = self._retention(path)
        return None if retention is None else retention.until

    def _retention(self, path: str) -> _Retention | None:
        answer = self._requests.call("get_object_retention", Key=path)
        if answer.status == 200:
            retention = answer.fields.get("Retention", {})
            if "RetainUntilDate" not in retention:
                raise self._unsupported("the server ignores Object Lock requests")
            return _Retention(retention.get("Mode", "").lower() or self._mode, with_zone(retention["RetainUntilDate"]))
        code = answer.code
        if code in _NONE or (code in _CANNOT and self.refusal() is None):
            return None
        # The object has been deleted and only a delete marker remains.
        if answer.status == 405 and self.refusal() is None:
            raise errors.BlobNotFound(f"the object `{path}` does not exist", where=self._requests.location)
        raise self._error(answer, path)

    def lock(self, path: str, until: datetime) -> None:
        """Lock the object at `path`. An existing lock is never shortened.

        Support for Object Lock is checked first, because a server that ignores `?retention` would overwrite the object
        with the request body.
        """
        if (refusal := self.refusal()) is not None:
            raise refusal
        before = self._retention(path)
        if before is None:
            self._put_retention(path, self._mode, until)
        elif before.mode == self._mode or (before.mode == "compliance" and before.until > datetime.now(UTC)):
            self._extend(path, before, until)
        else:
            self._change_mode(path, before, until)

    def _extend(self, path: str, before: _Retention, until: datetime) -> None:
        if before.until < until:
            self._put_retention(path, before.mode, until)

    def _change_mode(self, path: str, before: _Retention, until: datetime) -> None:
        """Change an object's lock to the configured mode. If the server refuses, extend the lock in its current mode
        instead.

        A refusal is normally ignored. However, if this lock is in governance mode and that is also the bucket's
        default, every new object would get the wrong mode too. In that case, raise `StorageDenied`.
        """
        try:
            self._put_retention(path, self._mode, max(until, before.until))
        except (errors.LockUnsupported, errors.StorageDenied) as problem:
            self._extend(path, before, until)
            if self._default_mode == before.mode == "governance":
                raise errors.StorageDenied(
                    "new objects are locked in governance mode even though the location specifies `lock=compliance`",
                    where=self._requests.location,
                    why="the bucket's default retention uses governance mode, and the storage backend does not allow "
                    "it to be changed",
                    next_step="set the bucket's default retention to compliance mode, or remove it",
                ) from problem

    def _put_retention(self, path: str, mode: str, until: datetime) -> None:
        retention = {"Mode": mode.upper(), "RetainUntilDate": until.astimezone(UTC).replace(microsecond=0)}
        answer = self._requests.call("put_object_retention", Key=path, Retention=retention)
        if answer.status not in (200, 204):
            raise self._error(answer, path)

    def _unsupported(self, why: str) -> errors.BackstayError:
        return errors.LockUnsupported(
            "this bucket does not support object lock", where=self._requests.location, why=why
        )

    def _error(self, answer: AwsResponse, path: str) -> errors.BackstayError:
        """Convert an unexpected response into a backstay error."""
        code = answer.code
        if code in _CANNOT or answer.status in (405, 501):
            return self._unsupported(answer.reason)
        if code == "NoSuchKey" or (answer.status == 404 and not code):
            return errors.BlobNotFound(f"the object `{path}` does not exist", where=self._requests.location)
        what = f"cannot lock `{path}`" if path else "cannot determine whether the bucket supports object lock"
        return self._requests.refused(answer, what)
