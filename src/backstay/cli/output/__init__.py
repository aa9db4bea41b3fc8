"""Formats and prints the output of commands: results, messages and the progress bar."""

__all__: list[str] = []
