"""Runs the structural check of a bbolt database to completion."""

from backstay.errors.findings import Finding
from backstay.formats.bbolt import Database, StructureCheck


def check_structure(database: Database) -> list[Finding]:
    """Return every structural finding of `database`."""
    check = StructureCheck(database)
    for _ in check.walk():
        pass
    return check.findings
