"""Everything that doctor reads from the host, its files and the network. Nothing here changes anything, except `--probe`.

gather     runs the probes side by side, and assembles the facts
deadline   ends the wait for a probe that hangs
machine    processes, units, the program, the API server, certificates
disks      mounts, modes, owners, read errors, and the time of a sync
store      the database and the log of a member that does not serve, and other data directories
backups    large keys, and a backup that proves that the disk was emptied
members    the answers of the members
peer_ports the certificates that the other members show
log_files  the end of the logs, wherever this host keeps them
"""

__all__: list[str] = []
