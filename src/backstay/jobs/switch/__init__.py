"""The work of `copy --switch`: moves a repository and updates its location in backstay.toml."""
