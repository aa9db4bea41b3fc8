"""A referee for all that backstay says in a story. It knows the truth from the story, and backstay only by its text.

referee = Referee(stage)
referee.hear(Truth(...))                  at any step: the timer, the alerts, `status`, `doctor`, `kube lost` and the console
referee.check_job(host, line, screen)     after a job that has succeeded
referee.check_step(before, after)         the screens before and after somebody has followed their advice

truth       what a story knows, and the statements that are compared with it
sentences   finds the false sentences in a statement
advice      finds the printed commands, and tells whether one has refused
hearing     the `Referee`, and the `Stage` that a story gives it
timer_stage the stage of `TimerHosts`; `cluster_stage` has that of a guest
"""
