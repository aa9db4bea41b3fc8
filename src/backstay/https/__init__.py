"""HTTP requests with urllib3, AWS requests with botocore, and the TLS and proxy handling shared by all connections.

This package is independent of the request content and never raises `BackstayError`.
"""
