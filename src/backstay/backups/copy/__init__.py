"""Copies a repository to another place, object by object.

`plan` compares both, and `transfer` copies and verifies the missing objects. `verified_copy` also verifies and repairs the objects
that the target already has, before a switch.
"""
