"""`backstay serve`: the embedded store as a server process, with etcd's flags, log lines and signals."""
