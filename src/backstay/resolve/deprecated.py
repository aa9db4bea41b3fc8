"""Functions that an earlier release had in `backstay.sources`. They open the same things as before, with today's checks."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import TYPE_CHECKING

from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.sources import refuse_point
from backstay.sources.open import is_repository_text, open_direct
from backstay.telemetry import SilentReporter

if TYPE_CHECKING:
    from backstay.crypto.key_slots import SlotIdentity
    from backstay.etcd.client import Client
    from backstay.snapshot.opened import Unpacking
    from backstay.sources import Source
    from backstay.sources.repository import RepositorySource

_LATEST = "latest"


def open_source(
    text: str,
    *,
    connect: Callable[[], Client] | None = None,
    at: str = "",
    cluster: str = "",
    identities: Sequence[SlotIdentity] = (),
    environment: Mapping[str, str] | None = None,
    unpacking: Unpacking | None = None,
) -> Source:
    """The keys and values of a file, a directory, a repository or `live`.

    `backstay.open_source` returns Kubernetes objects instead.
    """
    if is_repository_text(text):
        return open_location(text, at=at or _LATEST, cluster=cluster, identities=identities, environment=environment)
    refuse_point(text, at, cluster)
    return open_direct(text, connect=connect, unpacking=unpacking)


def open_location(
    location: str,
    *,
    at: str = _LATEST,
    cluster: str = "",
    identities: Sequence[SlotIdentity] = (),
    environment: Mapping[str, str] | None = None,
) -> RepositorySource:
    """The backup `at` in the repository at `location`, of `cluster` or of any cluster."""
    from backstay.sources.repository import open_point

    access = replace(Access.from_arguments((), {**os.environ, **(environment or {})}), given=tuple(identities))
    with ExitStack() as opened:
        repository = opened.enter_context(opened_repository(location, access, SilentReporter(), read_only=True))
        kept = ExitStack()
        source = open_point(repository, at=at, cluster=cluster, close=kept.close)
        kept.push(opened.pop_all())
        return source
    raise AssertionError("unreachable: the `with` block returns or raises")
