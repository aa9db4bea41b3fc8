"""Outage scenarios for `doctor` and `recover`, expressed as static observations, as a model and on a real etcd."""
