"""Times the main pages of the console. Each page gets a new console, so that its time includes reading the source."""

import contextlib
import os
from typing import NamedTuple
from unittest import mock

from backstay import connect
from bench import console
from bench.everyday.site import Site
from bench.measure import Measurement


class Page(NamedTuple):
    """The source of a console, and an address below the name of that source."""

    source: str
    address: str


PAGES: dict[str, Page] = {
    "console: backups": Page("near", ""),
    "console: objects": Page("near", "/objects"),
    "console: search": Page("near", "/objects?q=ledger"),
    "console: one object": Page("near", "/object/namespaces/default"),
    "console: size": Page("near", "/size"),
    "console: changes": Page("near", "/changes"),
    "console: objects (live)": Page("live", "/objects"),
    "console: changes (live)": Page("live", "/changes?from={compacted}"),
}


def measure(site: Site, page: Page) -> Measurement:
    """Start a console on the host of `site`, and load `page`. The start of the console is included."""
    site.reset()
    with connect(site.etcd.endpoint) as etcd:
        compaction = etcd.raw.kv.get(b"compact_rev_key")
    assert compaction is not None
    arguments = ("live", "--endpoints", site.etcd.endpoint) if page.source == "live" else (page.source,)
    with (
        contextlib.chdir(site.home),
        mock.patch.dict(os.environ, site.host.environment),
        console.started(site.home / "state", *arguments) as running,
    ):
        address = f"/{'live' if page.source == 'live' else site.cluster}{page.address}"
        line = running.page("", address.format(compacted=compaction.mod_revision), None, with_start=True)
    return Measurement(line.seconds, line.processor, line.private_bytes, 0)
