"""Higher-level utilities built on the etcd client."""
