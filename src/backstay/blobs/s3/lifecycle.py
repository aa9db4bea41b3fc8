"""Reads the lifecycle rules and the versioning of a bucket (GetBucketLifecycleConfiguration, GetBucketVersioning).

Many credentials may not read them, and many servers do not have them. So a failure means "unknown", and is no error.
"""

from collections.abc import Iterator
from xml.etree.ElementTree import Element, ParseError, fromstring

from backstay import errors
from backstay.blobs.interface import Answer, Lifecycle
from backstay.blobs.s3.signed_requests import BucketRequests, code_of

_OFFLINE_CLASSES = ("GLACIER", "DEEP_ARCHIVE")


def read_lifecycle(requests: BucketRequests, prefix: str) -> Lifecycle:
    """The rules for the objects whose keys begin with `prefix`."""
    versioning = _read_setting(requests, "versioning=", "VersioningConfiguration")
    is_versioned = versioning is not None and versioning.findtext("{*}Status") == "Enabled"
    configuration = _read_setting(requests, "lifecycle=", "LifecycleConfiguration")
    if configuration is None:
        return Lifecycle(is_versioned=is_versioned)
    rules = [rule for rule in configuration.findall("{*}Rule") if _applies(rule, prefix)]
    expires = any(rule.find("{*}NoncurrentVersionExpiration") is not None for rule in rules)
    return Lifecycle(
        harmful_rules=tuple(harm for rule in rules for harm in _harms(rule)),
        is_versioned=is_versioned,
        expires_versions=Answer.YES if expires else Answer.NO,
    )


def has_never_had_versions(requests: BucketRequests) -> bool:
    """Whether the bucket says that versioning was never enabled. A suspended one still has its versions."""
    versioning = _read_setting(requests, "versioning=", "VersioningConfiguration")
    return versioning is not None and not versioning.findtext("{*}Status")


def _read_setting(requests: BucketRequests, query: str, tag: str) -> Element | None:
    try:
        answer = requests.ask("GET", "", query)
        if code_of(answer) == f"NoSuch{tag}":
            return Element(tag)
        root = fromstring(answer.body)
    except errors.BackstayError, ParseError:
        return None
    return root if answer.status == 200 and root.tag.endswith(tag) else None


def _applies(rule: Element, prefix: str) -> bool:
    """backstay sets no tags, so a rule for tagged objects does not apply."""
    own = rule.findtext(".//{*}Prefix") or ""
    overlaps = prefix.startswith(own) or own.startswith(prefix)
    return overlaps and rule.findtext("{*}Status") == "Enabled" and not rule.findtext(".//{*}Tag/{*}Key")


def _harms(rule: Element) -> Iterator[str]:
    name = f"the lifecycle rule {rule.findtext('{*}ID') or ''!r}"
    if (days := rule.findtext("{*}Expiration/{*}Days")) and days != "0":
        yield f"{name} deletes objects after {days} days"
    if date := rule.findtext("{*}Expiration/{*}Date"):
        yield f"{name} deletes objects from {date[:10]} on"
    for target in rule.findall("{*}Transition/{*}StorageClass"):
        if target.text in _OFFLINE_CLASSES:
            yield f"{name} moves objects to {target.text}, where they cannot be read"
