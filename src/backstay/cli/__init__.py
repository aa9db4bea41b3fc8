"""The command-line interface, which prints most of backstay's output.

* `app` builds the command tree, runs a command line and handles all errors.
* `command_table` lists every command and its module.
* `context` defines the `Call` object that is passed to command functions.
* `hints` suggests corrections for mistyped command lines.
* `commands/` contains the modules that implement the commands.
* `options/` contains the options that commands share.
* `output/` formats results as text.
"""

__all__: list[str] = []
