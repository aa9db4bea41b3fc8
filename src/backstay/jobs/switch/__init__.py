"""Implements `copy --switch`, which moves a repository and updates its location in backstay.toml."""
