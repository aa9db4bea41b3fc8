"""`backstay run`: the command that timers and pods start."""
