"""Implements `deploy`, which creates a deployment from backstay.toml and saves the credentials that it needs."""
