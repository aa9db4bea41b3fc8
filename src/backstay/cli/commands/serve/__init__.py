"""The `backstay serve` command, which runs the embedded server with etcd-compatible flags, logging and signal handling."""
