"""Text that all layers share: encodings of files, plurals, notices, and etcd's notation for identifiers, sizes and durations."""
