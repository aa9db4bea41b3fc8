"""The garbage collector may close a reader of etcd's history at any point."""

import threading
from queue import SimpleQueue

import pytest

from backstay.etcd.services.watch import Watcher
from backstay.sources import live_history
from backstay.testing import Etcd
from backstay.text.values import NO_COMPACTION, Revision


def test_another_thread_cancels_the_watch(etcd: Etcd, monkeypatch: pytest.MonkeyPatch) -> None:
    cancel, threads = Watcher.cancel, SimpleQueue[int]()
    monkeypatch.setattr(Watcher, "cancel", lambda self: (cancel(self), threads.put(threading.get_ident())))
    with etcd.client() as client:
        client.kv.put(b"a", b"1")
        next(live_history.records(client, b"a", b"", Revision(2), NO_COMPACTION))
        assert threads.get(timeout=30) != threading.get_ident()
