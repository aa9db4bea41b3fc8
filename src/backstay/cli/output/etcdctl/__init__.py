"""The output of etcdctl for each answer of etcd, in every format, byte for byte.

`response.py` defines an answer, the other modules create answers from etcd's messages, and `golang.py` formats values like Go.
All functions are pure. Bytes that are not UTF-8 become surrogates, so that the output can contain the original bytes.
"""
