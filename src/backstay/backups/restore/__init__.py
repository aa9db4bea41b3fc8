"""Restores, verifies and drills the backups of a repository.

restore             writes a snapshot file or data directories
rebuild             builds the database of a backup, and compares it with the recorded hashes
keys                puts single keys back into a running etcd
backup_files        finds the snapshot files on this host
companions          restores certificates and configuration
forecast            predicts the content and the duration of a restore
verify              verifies backups: `verify_levels` checks one backup, and `verify_archive` the archive
drill               tests a snapshot file on a real etcd; `drill_backup` does that for a backup
server_check        compares the answers of that etcd with the file
pin                 keeps a backup from deletion while it is read
temporary_snapshot  rebuilds a backup into a file without a name
"""
