"""The command line: the only part of backstay that prints.

app            builds the command tree, runs a command line, and catches every error
command_table  lists every command with its module
context        the `Call` that the function of a command gets
hints          advice after a mistyped command line
commands/      a module for each command, named as users type it
options/       the options that commands share
output/        turns results into text
"""

__all__: list[str] = []
