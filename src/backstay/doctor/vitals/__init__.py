"""The vital signs of an etcd that serves, and what they show about a slow or unstable one.

The log has times, but only long delays. The metrics count everything since the start, but have no times. So both are read.

    counters     the few metrics that tell the causes apart
    log_events   the stalls, elections and restarts in the last hour of a log
    history      the earlier readings that `run` keeps, which give the counters their times
    member       all that is known about one member, as one value
    episodes     whether something goes on, repeats itself, or is over
    symptoms     what clients suffer, whatever the cause; this decides the exit status
    ailments     the rules for causes, which explain symptoms
"""

__all__: list[str] = []
