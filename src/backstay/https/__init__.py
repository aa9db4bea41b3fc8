"""HTTP without a client library: one bounded request, and the signature that AWS requires.

backstay uses it only where it has no library for a service: for key services, the locks of S3, metrics and Kubernetes' API server.
This package does not depend on the content of requests, and never raises a `BackstayError`.
"""
