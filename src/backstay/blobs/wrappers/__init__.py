"""Blob store wrappers that each add one feature, such as caching, rate limiting, retries or read-only access."""
