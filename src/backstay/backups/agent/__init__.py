"""Take, verify and delete backups automatically according to the configuration.

    scheduler        takes backups when they are due
    own_maintenance  runs restore tests and pruning on the same host, without a private key
    alerts           alerts on failures, using `run_problems` and `alert_delivery`
    problems         represents the problems that a scheduled run encountered
    maintainer       verifies backups, merges data files and deletes expired backups
    status           assesses overall backup health; `last_verdict` caches the result
    report           checks the recorded history against the objectives, using `gaps`
    record_spool     records scheduled runs for the report
    destination      defines the interface of `repository_destination` and `plain_destination`
    verification_rounds
                     prepares and summarises the verifications that `repository_destination` runs
    copy_state       builds a destination's status from `repository_state` or `plain_state`
    journal          persists a host's state between runs
    metrics          exports Prometheus metrics

The clock, randomness, storage and data source are injected, so that a test can simulate ninety days in seconds.
"""
