"""The probes that `doctor` uses to read the host, its files and the network. All probes are read-only, except the one
enabled by `--probe`.

* `gather` runs the probes concurrently and assembles the facts.
* `deadline` stops waiting for probes that hang.
* `machine` reads processes, units, the etcd binary, the API server and certificates.
* `disks` reads mounts, file modes, owners, read errors and fsync latency.
* `store` reads the database and WAL of a member that is down, and other data directories.
* `backups` finds large keys, and backups that show that etcd's data was wiped.
* `members` queries the etcd members.
* `peer_ports` reads the certificates that the other members present.
* `log_files` reads the tail of the logs, wherever this host stores them.
"""

__all__: list[str] = []
