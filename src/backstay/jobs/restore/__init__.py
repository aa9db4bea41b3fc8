"""Implements `restore` and `snapshot restore`, which restore a backup from a repository or a snapshot file."""
