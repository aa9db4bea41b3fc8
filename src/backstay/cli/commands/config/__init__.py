"""`backstay config`: create, check and explain backstay.toml."""
