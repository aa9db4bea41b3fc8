"""Converts results to text: pure functions, and the progress bar."""

__all__: list[str] = []
