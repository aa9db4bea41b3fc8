"""What happened to an object: the history of one key (`revisions`), and of an object with everything it owns (`trace`)."""
