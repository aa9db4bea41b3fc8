"""Test which features a blob store actually supports, because servers that implement the same API behave differently.

For example, three of the five S3-compatible servers tested overwrote an existing object despite a conditional write.
`probe` writes one small object under a new name and then deletes it. It is called when a repository is initialised.
"""

import os
import random
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from datetime import timedelta

from backstay import errors
from backstay.blobs.interface import Answer, BlobStore, Features, lifecycle_of
from backstay.errors.findings import Finding, Severity
from backstay.findings.repositories import (
    STORE_CLOCK_DIFFERS,
    STORE_EXPIRES_OBJECTS,
    STORE_KEEPS_OBJECTS,
    STORE_KEEPS_VERSIONS,
    STORE_LISTS_LATE,
    STORE_LOCK_FORGOTTEN,
    STORE_OVERWRITES,
    STORE_READS_WRONG,
    STORE_RETAINS_OBJECTS,
)
from backstay.runtime.clock import Clock

CLOCK_TOLERANCE_SECONDS = 60.0
LOCK_SECONDS = 2
REQUESTS_UNDER_LOCK = 10
"""Determines how long the test object is locked: the lock must last long enough for this many requests, each on a new
connection.
"""
NAME_PREFIX = "backstay-probe-"


@dataclass(frozen=True, slots=True)
class Probe:
    """The measured features of a blob store and any problems found."""

    features: Features
    findings: tuple[Finding, ...]


def probe(store: BlobStore, clock: Clock, random_source: random.Random) -> Probe:
    """Probe the storage by writing, reading, listing and deleting a test object. Raise the storage error if the write fails."""
    name = f"{NAME_PREFIX}{random_source.getrandbits(64):016x}"
    first, second = b"first " + name.encode(), b"second " + name.encode()
    found: list[Finding] = []
    now, begun = clock.now(), clock.monotonic()
    store.put(name, first, create_only=True)
    slowest = clock.monotonic() - begun
    try:
        refuses = _refuses(store, name, first, second, found)
        offset = (store.stat(name).modified - now).total_seconds()
        if abs(offset) > CLOCK_TOLERANCE_SECONDS:
            found.append(
                STORE_CLOCK_DIFFERS.at(
                    store.location,
                    f"the storage server's clock is {abs(offset):.0f} seconds "
                    f"{'ahead of' if offset > 0 else 'behind'} this host's clock",
                )
            )
        ranges = _reads_ranges(store, name, found)
        locks = _locks(store, name, clock, offset, slowest, found)
        listed = any(blob.name == name for blob in store.list(NAME_PREFIX))
        if not listed:
            found.append(
                STORE_LISTS_LATE.at(store.location, f"`{name}` was written but does not appear in the listing")
            )
    except BaseException:
        _attempt(lambda: store.delete(name))
        raise
    deletes, forgotten = _deletes(store, name, found)
    features = replace(
        store.features(),
        create_refuses_existing=refuses,
        reads_ranges=ranges,
        lists_at_once=_answer(listed and forgotten),
        deletes=deletes,
        locks=locks,
        clock_offset_seconds=offset,
    )
    return Probe(features, tuple(found))


def require_writable(store: BlobStore) -> None:
    """Check that the storage is writable by writing a test object and deleting it if permitted. Raise the storage error
    if the write fails.
    """
    name = f"{NAME_PREFIX}{os.urandom(8).hex()}"
    store.put(name, name.encode())
    _attempt(lambda: store.delete(name))


def lifecycle_findings(store: BlobStore) -> list[Finding]:
    """Return findings for lifecycle rules that would corrupt a repository and for object versions that never expire.
    The storage is not modified.
    """
    lifecycle = lifecycle_of(store)
    findings = [STORE_EXPIRES_OBJECTS.at(store.location, rule) for rule in lifecycle.harmful_rules]
    if lifecycle.is_versioned and lifecycle.expires_versions is Answer.NO:
        evidence = (
            "deleting backups does not free any space, because the bucket is versioned and does not have a lifecycle "
            "rule that expires old versions"
        )
        findings.append(STORE_KEEPS_VERSIONS.at(store.location, evidence))
    elif lifecycle.is_versioned and lifecycle.expires_versions is Answer.UNKNOWN:
        evidence = (
            "the bucket is versioned, so deleting backups frees space only if a lifecycle rule expires old versions"
        )
        findings.append(replace(STORE_KEEPS_VERSIONS.at(store.location, evidence), severity=Severity.NOTE))
    return findings


def _refuses(store: BlobStore, name: str, first: bytes, second: bytes, found: list[Finding]) -> Answer:
    try:
        store.put(name, second, create_only=True)
        refused = False
    except errors.BlobExists:
        refused = True
    now_there = _whole(store, name)
    if store.features().create_refuses_existing is Answer.NO:
        found.append(
            STORE_OVERWRITES.at(
                store.location,
                "the storage backend does not support conditional writes, so one host can overwrite an object "
                "written by another",
            )
        )
        return Answer.NO
    if refused and now_there == first:
        return Answer.YES
    if now_there not in (first, second):
        found.append(
            STORE_READS_WRONG.at(
                store.location,
                f"backstay wrote the test object `{name}` twice, but the storage backend returned content that "
                "does not match either write",
            )
        )
    else:
        outcome = (
            "was rejected, but still overwrote the object"
            if refused
            else "succeeded even though the object already existed"
        )
        found.append(STORE_OVERWRITES.at(store.location, f"the second attempt to create `{name}` {outcome}"))
    return Answer.NO


def _reads_ranges(store: BlobStore, name: str, found: list[Finding]) -> Answer:
    whole = _whole(store, name)
    try:
        part = b"".join(store.get(name, offset=3, length=5))
    except errors.BackstayError as error:
        found.append(
            STORE_READS_WRONG.at(store.location, f"the storage backend failed a range read of `{name}`: {error}")
        )
        return Answer.NO
    if part == whole[3:8]:
        return Answer.YES
    found.append(
        STORE_READS_WRONG.at(
            store.location,
            f"a range read of `{name}` returned different bytes than a full read of the object",
        )
    )
    return Answer.NO


def _locks(store: BlobStore, name: str, clock: Clock, offset: float, slowest: float, found: list[Finding]) -> Answer:
    """Determine whether the storage refuses to delete a locked object. The test runs only if the driver does not
    already know.

    This function blocks until the test lock has expired. The expiry is based on the storage's clock, which is `offset`
    seconds ahead of the local clock, and allows for slow requests.
    """
    known = store.features().locks
    if known is not Answer.UNKNOWN:
        return known
    # Send a warm-up request, because the first lock request may have to load a client library, which can take longer
    # than the test lock lasts. Errors can be ignored here because the real request below would fail too.
    with suppress(errors.BackstayError):
        store.locked_until(name)
    seconds = LOCK_SECONDS + REQUESTS_UNDER_LOCK * slowest
    until = (clock.now() + timedelta(seconds=offset + seconds + 1)).replace(microsecond=0)
    try:
        store.lock(name, until)
    except errors.LockUnsupported, errors.StorageDenied:
        return Answer.NO
    probed = Answer.YES
    try:
        store.delete(name)
        found.append(
            STORE_LOCK_FORGOTTEN.at(
                store.location,
                f"the storage backend allowed `{name}` to be deleted even though it was locked until {until:%H:%M:%S} UTC",
            )
        )
        store.put(name, b"again", create_only=False)
        probed = Answer.NO
    except errors.BlobLocked, errors.StorageDenied:
        pass
    clock.sleep(max(0.0, (until - clock.now()).total_seconds() - offset) + 1)
    return probed


def _deletes(store: BlobStore, name: str, found: list[Finding]) -> tuple[Answer, bool]:
    try:
        store.delete(name)
    except errors.BlobLocked:
        found.append(
            STORE_RETAINS_OBJECTS.at(
                store.location, f"`{name}` could not be removed because the storage backend locks new objects"
            )
        )
        return Answer.UNKNOWN, True
    except errors.StorageDenied:
        found.append(STORE_KEEPS_OBJECTS.at(store.location, f"the storage backend refused to delete `{name}`"))
        return Answer.NO, True
    forgotten = all(blob.name != name for blob in store.list(NAME_PREFIX))
    if not forgotten:
        found.append(STORE_LISTS_LATE.at(store.location, f"`{name}` was deleted but still appears in the listing"))
    return Answer.YES, forgotten


def _whole(store: BlobStore, name: str) -> bytes:
    """Read the test object without a range request, stopping early if it is much larger than what the probe wrote."""
    content = b""
    with closing(store.get(name)) as chunks:
        for chunk in chunks:
            content += chunk
            if len(content) > 4096:
                break
    return content


def _answer(question: bool) -> Answer:
    return Answer.YES if question else Answer.NO


def _attempt(call: Callable[[], None]) -> None:
    """Run a cleanup step and ignore any `BackstayError`."""
    try:
        call()
    except errors.BackstayError:
        return
