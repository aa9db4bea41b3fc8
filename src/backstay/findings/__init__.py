"""Declarations of every kind of finding, with one module per area.

They are separate from the checks because stored problems contain only a code. `status`, the alerts and `explain` look
up that code in `catalogue` without importing the check that reported it. The types are defined in `errors/findings.py`.
"""
