"""Serve a cluster's objects at one revision through a read-only Kubernetes API, for kubectl, Helm and other clients.

    server (TLS, token, watches) --> api (routing) --> request_info (path parsing)
                                                   --> discovery (types and API versions)
                                                   --> access (authorisation, access reviews)
                                                   --> pages (pagination) --> representations (object, table, metadata)

`api` and the modules that it calls are synchronous and independent of the HTTP transport.
"""
