"""A read-only local web console that shows past cluster data, changes, space usage and backup health.

* `server` listens on 127.0.0.1 and handles requests.
* `access_control` authorises requests.
* `site` provides the clusters and their backups.
* `source_cache` keeps up to three backups open.
* `pages/` has one module per page.
* `files/` contains the templates, stylesheet and script.

Each page computes plain values that a template renders, escaping all text. The data comes from the same packages that
the CLI uses, such as `resolve` and `kube`.
"""
