"""Real and mock external services: object stores, key management services and alert receivers."""
