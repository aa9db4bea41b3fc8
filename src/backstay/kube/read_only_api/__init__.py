"""One state of a cluster as a read-only Kubernetes API, for kubectl, helm and other clients.

    server (TLS, the token, watches) --> api (which answer) --> request_info (what a path asks for)
                                                            --> discovery (the types and their versions)
                                                            --> access (what is allowed, and the reviews that ask)
                                                            --> pages (the objects) --> representations (whole, table, metadata)

`api` and all that it calls are synchronous, and know no socket.
"""
