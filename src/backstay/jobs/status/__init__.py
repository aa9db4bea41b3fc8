"""Collects the backup information reported by `status`, `doctor` and `report`.

* `configured` checks the clusters in backstay.toml against their objectives.
* `repository` covers the clusters in one repository.
* `plain` covers the clusters in a destination that stores plain snapshot files.
* `remembered` covers the destinations that this host has used without a backstay.toml.
* `reports` reads the clusters' audit logs for `report`.
"""
