"""`backstay snapshot`: save, check and restore snapshots."""

__all__: list[str] = []
