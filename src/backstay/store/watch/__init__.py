"""Watching: the hub gives each watcher its events in order and exactly once, both new ones and those from history."""

from backstay.store.watch.events import Created, WatchBatch, WatchEvent, WatchSpec
from backstay.store.watch.hub import WatchHub
from backstay.store.watch.streams import Watcher, WatchStream

__all__ = ["Created", "WatchBatch", "WatchEvent", "WatchHub", "WatchSpec", "WatchStream", "Watcher"]
