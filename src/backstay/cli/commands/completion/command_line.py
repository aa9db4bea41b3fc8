"""Parse the command line that the shell is completing.

The words are read from the shell's environment variables, because click cannot parse a line whose last option has no
value yet.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import click
from click.shell_completion import split_arg_string

from backstay.cli.grammar import TypedOption, arguments_of, options_by_name, read_words
lazy from backstay.config import find, load
lazy from backstay.config.model import Configuration


@dataclass(frozen=True, slots=True)
class Line:
    """A partially typed command line. `words` contains every word, while `arguments` and `options` contain only those
    before the word being completed.
    """

    environment: Mapping[str, str]
    words: Sequence[str]
    arguments: Sequence[str]
    options: Mapping[str, str]
    incomplete: str = ""

    def option(self, *names: str) -> str:
        """Return the value of the option with any of these names, or an empty string if it was not given."""
        return next((self.options[name] for name in names if name in self.options), "")

    def configuration(self) -> Configuration:
        """Load the configuration file that the command would use. Errors are propagated."""
        return load(find(self.option("--config"), self.environment, Path()))


def read_line(command: click.Command, ctx: click.Context, environment: Mapping[str, str], incomplete: str) -> Line:
    """Parse the command line being completed into the arguments and options of `command`."""
    words, word_index = split_arg_string(environment.get("COMP_WORDS", "")), environment.get("COMP_CWORD", "")
    # bash and zsh pass the index of the word being completed. fish passes the word itself, which is always the last
    # one.
    end = int(word_index) if word_index.isdecimal() else len(words) - bool(incomplete)
    before = words[1:end]
    typed = list(read_words(before, options_by_name(command.params)))
    arguments = arguments_of(typed)
    for part in ctx.command_path.split()[1:]:
        arguments = arguments[arguments.index(part) + 1 :] if part in arguments else arguments
    options = {
        word.name: "true" if word.value is None else word.value
        for word in typed
        if isinstance(word, TypedOption) and not word.lacks_value
    }
    return Line(environment, words, arguments, options, incomplete)
