"""`backstay delete`: the command, and what it prints."""
