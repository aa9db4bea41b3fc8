"""Outages for `doctor` and `recover`: as facts, as a model, and on real etcd."""
