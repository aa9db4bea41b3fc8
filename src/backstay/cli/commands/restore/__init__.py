"""`backstay restore`: the command, its plan, and its targets."""
