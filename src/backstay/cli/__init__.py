"""The command-line interface, which is the only part of backstay that prints output.

* `app` builds the command tree, runs a command line and handles all errors.
* `command_table` lists every command and its module.
* `context` defines the `Call` object that is passed to command functions.
* `hints` suggests corrections for mistyped command lines.
* `commands/` contains one module per command, named after the command.
* `options/` contains the options that commands share.
* `output/` formats results as text.
"""

__all__: list[str] = []
