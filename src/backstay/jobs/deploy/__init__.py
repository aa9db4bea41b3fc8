"""The work of `deploy`: turns backstay.toml into a deployment, and saves the credentials that it needs."""
