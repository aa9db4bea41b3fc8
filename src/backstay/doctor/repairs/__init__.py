"""Repairs that `doctor` previews, applies and can usually undo. Repairs do not delete files.

* `steps` defines a repair as a list of typed steps, which are idempotent and mostly reversible.
* `settings` turns flag changes into file edits and validates them by parsing the result as etcd would.
* `certificates` provides steps that reissue certificates.
* `journal` records a repair on disk so that another process can finish or undo it.
* `etcd_start` decides when to stop waiting for etcd.
* `executor` saves the state, runs and verifies the repair, and undoes it if it made things worse.
"""

__all__: list[str] = []
