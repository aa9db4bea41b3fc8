"""Test support for Kubernetes clusters and API servers, including objects, controllers and clients."""
