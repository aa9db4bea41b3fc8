"""Runs the command line as people do, and checks the commands that it suggests."""
