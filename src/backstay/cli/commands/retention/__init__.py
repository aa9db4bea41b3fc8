"""`backstay retention`: which backups a repository keeps."""
