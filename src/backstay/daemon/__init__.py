"""The process behind `backstay run`, which runs `backups.agent` with the settings from backstay.toml while holding a
lock.

* `single_run` runs the phases of one scheduled run in order, and `service` repeats them every minute.
* `agent_run` contains the phases of an agent, which takes backups. `backups.agent.due` decides when a backup is due.
* `maintainer_run` contains the phases of a maintenance host, which tests, merges and deletes backups.
* `base_run` contains the code shared by both roles.
* `alerts` sends a run's notifications.
* `verdict` updates the health assessment shown by `status`.
* `etcd_watch` checks etcd's health.
* `archive_threads` keeps a service's change archives running.
"""
