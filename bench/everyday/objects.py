"""The objects of the benchmark: a real Kubernetes 1.34 cluster, with many clones of its largest namespace."""

import functools
import lzma
import re
import tempfile
from collections.abc import Iterable, Iterator
from itertools import batched
from pathlib import Path

from backstay import connect
from backstay.client import put
from backstay.sources import Selection, open_direct
from tests.support.samples.kubernetes_cases import ROOT

Item = tuple[bytes, bytes]

_CLONED = b"production"
_UID_START = re.compile(rb"[0-9a-f]{5}(?=[0-9a-f]{3}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})")
_WRITES_PER_TRANSACTION = 20


def namespace(number: int) -> str:
    """Return the name of a clone. It is as long as the original name, so that the lengths in protobuf values remain valid."""
    return f"team-{number:05d}"


def cluster(clones: int) -> Iterator[Item]:
    """Yield the keys and values of the real cluster and of `clones` additional namespaces."""
    yield from _real_cluster()
    for number in range(clones):
        yield from clone(number)


def clone(number: int) -> Iterator[Item]:
    """Yield a namespace and its objects. Each clone has different UIDs, and its owner references remain consistent."""
    name = namespace(number).encode()
    for key, value in _real_cluster():
        if _CLONED in key.split(b"/"):
            yield key.replace(_CLONED, name), _UID_START.sub(b"%05x" % number, value.replace(_CLONED, name))
    yield b"/settings/" + name, b"a key outside Kubernetes, for restore-keys"


def store(endpoint: str, items: Iterable[Item]) -> None:
    """Write `items` to the etcd at `endpoint`."""
    with connect(endpoint) as etcd:
        for some in batched(items, _WRITES_PER_TRANSACTION, strict=False):
            etcd.transact(when=[], then=[put(key, value) for key, value in some])


@functools.cache
def _real_cluster() -> list[Item]:
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_bytes(lzma.decompress((ROOT / "k1.34.4" / "snapshot.db.xz").read_bytes()))
        with open_direct(file.name) as source:
            return [(item.key, item.value) for item in source.items(Selection(b"/registry/"))]
