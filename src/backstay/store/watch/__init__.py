"""Implements etcd watches. The hub delivers both new and historical events to each watcher, in order and exactly once."""

from backstay.store.watch.events import Created, WatchBatch, WatchEvent, WatchSpec
from backstay.store.watch.hub import WatchHub
from backstay.store.watch.streams import Watcher, WatchStream

__all__ = ["Created", "WatchBatch", "WatchEvent", "WatchHub", "WatchSpec", "WatchStream", "Watcher"]
