"""Small signed documents (notes) stored alongside the manifests. They record backup verifications, tags and key tests."""
