"""Helpers that start, load and kill the embedded server and compare it with etcd."""
