"""Collects the backup information reported by `status`, `doctor` and `report`.

configured  the clusters in backstay.toml, checked against their objectives
repository  the clusters in one repository
plain       the clusters in a plain-file destination
remembered  the destinations that this host has used without a backstay.toml
reports     the clusters' audit logs, for `report`
"""
