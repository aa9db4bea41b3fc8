"""A learner's data between two commands: the directories of the labs, each attempt, and the progress."""
