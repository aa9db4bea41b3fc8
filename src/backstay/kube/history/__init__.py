"""The change history of Kubernetes objects: `revisions` covers a single key, and `trace` covers an object and its dependents."""
