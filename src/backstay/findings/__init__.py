"""Declares every kind of finding, with one module for each area.

The declarations are separate from the checks because stored problems contain only a code. `status`, the alerts and `explain` look
that code up in `catalogue` without importing the check that reported it. The types are in `errors/findings.py`.
"""
