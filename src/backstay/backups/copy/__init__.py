"""Copies a repository to another place, object by object.

`plan` compares both, and `transfer` copies and verifies the missing objects.
"""
