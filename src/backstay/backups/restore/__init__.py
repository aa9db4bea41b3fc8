"""Restore, verify and test the backups in a repository.

* `restore` writes a snapshot file or data directories.
* `rebuild` builds a backup's database and checks it against the recorded hashes.
* `keys` restores individual keys to a running etcd.
* `backup_files` finds the snapshot files on this host.
* `companions` restores certificates and configuration.
* `forecast` predicts the contents and duration of a restore.
* `verify` verifies backups, using `verify_levels` for one backup and `verify_archive` for the change archive.
* `drill` tests a snapshot file with a real etcd, and `drill_backup` does the same for a backup.
* `server_check` compares that etcd's responses with the file.
* `pin` protects a backup from deletion while it is being read.
* `temporary_snapshot` rebuilds a backup into an anonymous temporary file.
"""
