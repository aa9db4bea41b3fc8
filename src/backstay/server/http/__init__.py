"""Serves the JSON gateway, health, version and metrics of a store over HTTP/1.1."""
