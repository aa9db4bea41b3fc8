"""The command implementations, with one module or package named after each command. `cli/command_table.py` maps
commands to their functions.
"""
