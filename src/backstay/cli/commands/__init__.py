"""A module or package for each command, named as users type it. `cli/command_table.py` maps each command to its function."""
