"""`recover --hosts`: the steps of a recovery of several hosts, which a person would otherwise type on each of them.

On the administrator's machine:

    choice      compares the sources of all hosts; pure
    planner     makes the `plan`
    driver      carries it out, resumes it, or rolls it back

On each host:

    inspection  the state of the member, and its sources
    steps       stop, bootstrap, join and undo; each may be repeated
    journal     the copy of the plan
"""
