"""Print Kubernetes objects as `kubectl` does (tables, YAML, JSON, names or JSONPath), and parse kubectl selectors.

These functions do not read the clock, so callers must pass the reference time for ages. Callers must also redact
Secrets beforehand with `backstay.kube.redaction`.
"""
