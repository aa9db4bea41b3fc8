"""Decides which points of a repository are kept, and why. All functions are pure: nothing here reads or removes anything.

`policy` holds the rules and `points` the input. `decide` finds the reasons to keep each point, `guards` refuses decisions that
look like a mistake, and `lock_expiry` computes until when an object is locked.
"""
