"""The `backstay retention` commands, which control which backups a repository keeps."""
