"""The work of `backup`, `archive` and `run` around a backup: what to save first, and what to check and clean up afterwards."""
