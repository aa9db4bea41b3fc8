"""`backstay completion`: shell completion scripts and dynamic completion of names."""
