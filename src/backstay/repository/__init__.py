"""The repository format, which stores many backups as immutable, normally encrypted data files ("runs") and signed
manifests that list them.

The specification is docs/formats/repository.md. `points.writer` creates a backup, `points.reader` reads one and
`lineage.catalogue` lists them.
"""
