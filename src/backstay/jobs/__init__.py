"""Implements the commands, independently of the user interface that invokes them.

A job opens its inputs through `resolve`, then plans and performs the work using the lower-level packages. Jobs do not
use the terminal: they send messages to a `Reporter`, and the caller supplies a callback for each prompt. There is one
subpackage per command group.
"""
