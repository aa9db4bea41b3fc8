"""A pytest plugin that runs the storage, credential and schedule tests, and their child processes, in a non-UTC time
zone.

CI machines use UTC, which would hide bugs that confuse local time with UTC.
"""

import os
import re
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import pytest

ZONE = "Europe/Berlin"
_FILES = re.compile(
    r"tests/(storage/|unit/(blobs|https|policy|daemon|backups/(agent|deploy))/"
    r"|.*(blob_stores|credentials|cron|schedule|key_services|timer|nightly|cli/test_run|cli/test_deploy|cli/test_copy))"
)


@pytest.fixture(scope="module", autouse=True)
def time_zone(request: pytest.FixtureRequest) -> Iterator[None]:
    """Set `TZ` for a matching test file, and add it to the environment of every process that the file starts."""
    if not _FILES.match(request.node.nodeid):
        yield
        return
    start = subprocess.Popen.__init__

    def start_in_zone(*arguments: Any, env: Mapping[str, str] | None = None, **options: Any) -> None:
        start(*arguments, env=None if env is None else {"TZ": os.environ.get("TZ", ZONE), **env}, **options)

    with local_zone(ZONE), pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", start_in_zone)
        yield


@contextmanager
def local_zone(name: str) -> Iterator[None]:
    """Temporarily switch this process to the non-UTC time zone `name`."""
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", name)
            time.tzset()
            assert time.localtime().tm_gmtoff, f"the time zone {name} is unknown: install tzdata"
            yield
    finally:
        time.tzset()
