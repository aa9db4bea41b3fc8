"""The learner's data that persists between commands: lab directories, attempts and overall progress."""
