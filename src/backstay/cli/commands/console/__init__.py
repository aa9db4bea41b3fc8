"""`backstay console`: the command, and the site that it serves."""
