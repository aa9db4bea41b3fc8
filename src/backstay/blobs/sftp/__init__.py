"""The SFTP blob store driver and its SSH connection."""
