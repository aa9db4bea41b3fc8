"""Read a bucket's lifecycle rules and versioning status (GetBucketLifecycleConfiguration and GetBucketVersioning).

Many credentials lack permission for these requests and many servers do not implement them, so a failure is treated as
"unknown" instead of an error.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from backstay import errors
from backstay.blobs.interface import Answer, Lifecycle
from backstay.blobs.s3.bucket_requests import BucketRequests

type _Fields = Mapping[str, Any]

_OFFLINE_CLASSES = ("GLACIER", "DEEP_ARCHIVE")


def read_lifecycle(requests: BucketRequests, prefix: str) -> Lifecycle:
    """Read the lifecycle rules that apply to objects whose keys start with `prefix`."""
    versioning = _read_setting(requests, "get_bucket_versioning", "VersioningConfiguration")
    is_versioned = versioning is not None and versioning.get("Status") == "Enabled"
    configuration = _read_setting(requests, "get_bucket_lifecycle_configuration", "LifecycleConfiguration")
    if configuration is None:
        return Lifecycle(is_versioned=is_versioned)
    rules = [rule for rule in configuration.get("Rules", ()) if _applies(rule, prefix)]
    expires = any("NoncurrentVersionExpiration" in rule for rule in rules)
    return Lifecycle(
        harmful_rules=tuple(harm for rule in rules for harm in _harms(rule)),
        is_versioned=is_versioned,
        expires_versions=Answer.YES if expires else Answer.NO,
    )


def has_never_had_versions(requests: BucketRequests) -> bool:
    """Check whether the bucket reports that versioning has never been enabled. A bucket with suspended versioning still
    has its old versions.
    """
    versioning = _read_setting(requests, "get_bucket_versioning", "VersioningConfiguration")
    return versioning is not None and not versioning.get("Status")


def _read_setting(requests: BucketRequests, operation: str, tag: str) -> _Fields | None:
    try:
        answer = requests.call(operation)
    except errors.BackstayError:
        return None
    if answer.code == f"NoSuch{tag}":
        return {}
    # A server that ignores the query returns a listing, which botocore parses as an empty configuration.
    return answer.fields if answer.fields and tag.encode() in answer.body else None


def _applies(rule: _Fields, prefix: str) -> bool:
    """Check whether a lifecycle rule applies to objects under `prefix`. Rules that filter on tags never apply because
    backstay does not tag objects.
    """
    condition = rule.get("Filter", {})
    condition = condition.get("And") or condition
    own = rule.get("Prefix") or condition.get("Prefix", "")
    overlaps = prefix.startswith(own) or own.startswith(prefix)
    needs_tag = any(tag.get("Key") for tag in (condition.get("Tag", {}), *condition.get("Tags", ())))
    return overlaps and rule.get("Status") == "Enabled" and not needs_tag


def _harms(rule: _Fields) -> Iterator[str]:
    name = f"the lifecycle rule {rule.get('ID', '')!r}"
    expiration = rule.get("Expiration", {})
    if days := expiration.get("Days"):
        yield f"{name} deletes objects after {days} days"
    if date := expiration.get("Date"):
        yield f"{name} deletes objects starting on {date:%Y-%m-%d}"
    for transition in rule.get("Transitions", ()):
        if (target := transition.get("StorageClass")) in _OFFLINE_CLASSES:
            yield f"{name} moves objects to the {target} storage class, from which they cannot be read directly"
