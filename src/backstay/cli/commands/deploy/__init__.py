"""`backstay deploy`: manifests and units that start `backstay run`."""
