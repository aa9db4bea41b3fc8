"""Prints Kubernetes objects like `kubectl`: as tables, YAML, JSON, names or with JSONPath. Also reads kubectl's selectors.

The functions do not read a clock: callers pass the time from which ages count. They do not hide secrets either: callers remove
secrets first (`backstay.kube.redaction`).
"""
