"""The synchronous client's wrappers for etcd's gRPC services and their streams, with one class per service."""
