"""Output formatting: pure functions that convert results to text, and the progress bar."""

__all__: list[str] = []
