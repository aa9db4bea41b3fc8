"""The command line that a shell completes.

Its words come from the shell's variable and not from click, which does not parse a line whose last option has no value yet.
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
    """The parts of the line. `words` has all words; `arguments` and `options` have only what precedes the incomplete word."""

    environment: Mapping[str, str]
    words: Sequence[str]
    arguments: Sequence[str]
    options: Mapping[str, str]
    incomplete: str = ""

    def option(self, *names: str) -> str:
        """The value of an option by one of its names; empty if it was not given."""
        return next((self.options[name] for name in names if name in self.options), "")

    def configuration(self) -> Configuration:
        """The configuration that the command would read. Raises the errors of reading it."""
        return load(find(self.option("--config"), self.environment, Path()))


def read_line(command: click.Command, ctx: click.Context, environment: Mapping[str, str], incomplete: str) -> Line:
    """Split the line into the arguments and options of `command`."""
    words, word_index = split_arg_string(environment.get("COMP_WORDS", "")), environment.get("COMP_CWORD", "")
    # bash and zsh pass the position of the word that is completed. fish passes the word itself, which is always the last word.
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
