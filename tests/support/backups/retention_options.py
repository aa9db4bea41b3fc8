"""Options that let retention delete at once what a test has just saved."""

HURRIED = ("--keep", "1h:1h", "--all-within", "0", "--minimum-points", 1)
ALLOWED = ("--allow", "young-points", "--allow", "many-points", "--allow", "head-unverified")
