"""HTTP requests with urllib3, AWS requests with botocore, and the rules for TLS and proxies that all connections share.

This package does not depend on the content of requests, and never raises a `BackstayError`.
"""
