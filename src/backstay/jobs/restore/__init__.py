"""The work of `restore` and `snapshot restore`: restores a backup from a repository, or a snapshot file."""
