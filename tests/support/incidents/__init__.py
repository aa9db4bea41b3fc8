"""Outage scenarios for `doctor` and `recover`. They take three forms: static observations, a cluster model, and faults
injected into a real etcd.
"""
