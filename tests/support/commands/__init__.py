"""Helpers that run the CLI as a user would and check the commands that it suggests."""
