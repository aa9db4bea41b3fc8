"""A referee that checks backstay's messages against the facts known to a test scenario. It only sees backstay's text
output.

    referee = Referee(stage)
    referee.hear(Truth(...))                    # check alerts, `status`, `doctor`, `kube lost` and the console
    referee.check_job(line, screen)             # check the output of a successful command
    referee.check_step(line, before, after)     # check that following advice changed the output

* `truth`: the known facts and the statements to compare with them
* `sentences`: finds false claims in a statement
* `advice`: finds suggested commands and detects whether they failed
* `hearing`: the `Referee` and the `Stage` interface that a scenario implements
* `timer_stage`, `cluster_stage`: the `Stage` for `TimerHosts` and for a test VM
"""
