"""Disks, connections and other writers that go wrong at a chosen moment."""
