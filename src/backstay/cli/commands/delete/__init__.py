"""The `backstay delete` command and its output formatting."""
