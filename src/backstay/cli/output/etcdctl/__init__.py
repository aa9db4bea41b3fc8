"""Reproduces etcdctl's output for each etcd response, in most cases byte for byte.

`response.py` defines `Printable`, `golang.py` formats values as Go does, and the other modules build a `Printable` from
each etcd message. All functions are pure. Bytes that are not valid UTF-8 are decoded as surrogates so that the original
bytes can be written out.
"""
