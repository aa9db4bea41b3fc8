"""Access to the recorded test data in `tests/data`, the scripts that generate it, and the output of earlier releases."""
