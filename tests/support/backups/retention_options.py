"""Command-line options that allow retention to delete a test's new backups immediately."""

HURRIED = ("--keep", "1h:1h", "--all-within", "0", "--minimum-points", 1)
ALLOWED = ("--allow", "young-points", "--allow", "many-points", "--allow", "head-unverified")
