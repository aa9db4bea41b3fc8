"""Diagnoses what is wrong with a cluster and decides how to fix it. `doctor` prints the diagnosis and `recover` acts on
it (see docs/decisions/0096).

    observe  ->  ClusterState  ->  decide(state, request)  ->  Verdict

This package is pure: it does not open files, contact members or read the clock. The cluster state is collected by an
observer, which is a single host, `--seen`, `--hosts` or `--statefulset`. Observers differ in how much they can see, but
the same rules apply to all of them.

    state            the members and data sources that an observer has found
    table            the decision table, `decide`
    verdicts         the possible diagnoses; `description` has a message for each
    member_recovery  the next step for one member if the observer has not compared the backups
    membership       which members form a cluster, and which hosts belong to it
    network          which members are healthy but cannot reach the others
    writes           which members have acknowledged writes that others are missing, and unresolved history breaks
    sources          the data sources that are not contained in another source
    guard            when the operator must confirm, and the order in which members stop; independent of the diagnosis
    source_options   the options that select a data source
"""
