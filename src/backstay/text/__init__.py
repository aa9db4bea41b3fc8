"""Text that all layers share: encodings of files, plurals, and etcd's notation for identifiers, sizes and durations."""
