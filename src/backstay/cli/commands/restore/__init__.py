"""The `backstay restore` command, including its plan output and restore targets."""
