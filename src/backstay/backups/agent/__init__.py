"""Makes, verifies and deletes backups automatically, as the configuration promises.

    scheduler    makes backups when they are due
    own_maintenance  lets the same host drill and delete, without an identity
    alerts       tells people when that fails: `troubles` finds what to tell, `alert_delivery` sends it
    problems     what a run has met, as values
    maintainer   verifies them, merges runs, and deletes old points
    status       the one verdict on the backups; `last_verdict` keeps it between runs
    report       compares the record with the promise; `gaps` finds the times without a backup, `record_spool` records the runs
    destination  the interface of one place for copies; `repository_destination` and `plain_destination` implement it
    copy_state   builds what `status` knows about one place, from `repository_state` or `plain_state`
    journal      the state of a host between runs
    metrics      exports everything to Prometheus

Clock, entropy, stores and the source are parameters, so a test can run ninety days within seconds.
"""
