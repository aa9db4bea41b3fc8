"""Stores many backups in little space: immutable sealed runs of records, and signed manifests that name them.

docs/formats/repository.md is the specification. This package handles records and bucket elements as bytes; it depends neither
on bbolt nor on Kubernetes. `points.writer` makes a point, `points.reader` reads one, and `lineage.catalogue` lists them.
"""
