"""etcd's RPC methods, and conversion between this package's types and etcd's protobuf messages."""
