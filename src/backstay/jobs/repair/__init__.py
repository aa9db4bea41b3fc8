"""The work of `repair`: plans and applies the repair or the format upgrade of a repository."""
