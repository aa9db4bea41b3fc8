"""The transport layer of the etcd client: certificates, connections, timeouts, failover, auth tokens and failure
diagnosis.

Only `backstay.etcd` imports this package. Other code should use a client's services, such as `client.kv`.
"""
