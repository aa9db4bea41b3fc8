"""The transport layer of the etcd client: certificates, connections, timeouts, failover, auth tokens and failure
diagnosis.

To call etcd, code outside `backstay.etcd` should use a client's services, such as `client.kv`.
"""
