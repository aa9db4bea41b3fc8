"""Collects what `status`, `doctor` and `report` say about backups.

configured  the clusters in backstay.toml, with their promises
repository  the clusters in one repository
plain       the clusters in a place with plain files
remembered  the places to which this host has saved without a backstay.toml
reports     the records of the clusters, for `report`
"""
