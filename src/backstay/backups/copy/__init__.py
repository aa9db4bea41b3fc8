"""Copy a repository to another location, object by object.

`plan` compares the source and the target, and `transfer` copies and verifies the missing objects. Before a switch to
the target, `verified_copy` also verifies and repairs the objects that it already has.
"""
