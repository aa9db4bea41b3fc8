"""Parses options with the syntax of Go's pflag package, as used by kubectl, restic, gh and etcdctl.

    --name VALUE   --name=VALUE   -n VALUE   -nVALUE   -n=VALUE
    --flag   --flag=true   --flag=false     but not `--flag true`
    -qy   -qo json   -Aqn=shop              combined short options; only the last can take a value
    --                                      ends the options

click supports only part of this syntax, so `read_words` parses the command line first and `for_click` rewrites it for
click.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import click

lazy from backstay.text.go_syntax import FALSE_WORDS, TRUE_WORDS

DEFAULT_SECTION = "Options"
END_OF_OPTIONS = "--"


class Option(click.Option):
    """An option that is listed under a section heading in the help. Options with the same `setting` are synonyms."""

    def __init__(self, *args: Any, section: str = DEFAULT_SECTION, setting: str = "", **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self.section = section
        self.setting = setting


class GoBoolean(click.ParamType[bool]):
    """A boolean parameter type that accepts the same values as Go's flags."""

    name = "bool"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> bool:
        if isinstance(value, bool):
            return value
        if value in TRUE_WORDS:
            return True
        if value in FALSE_WORDS:
            return False
        self.fail(f"{value!r} is not a valid boolean; use true or false", param, ctx)


class SwitchOption(Option):
    """A boolean flag that distinguishes `--flag=false` from an omitted flag. This matters if the default is true or
    comes from an environment variable.
    """

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args, type=GoBoolean(), metavar="", **attributes)

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        record = super().get_help_record(ctx)
        return (record[0].strip(), record[1]) if record is not None else None


class TypedOption(NamedTuple):
    """An option as it appears on the command line. `name` is the spelling that was used, and `value` is None if no
    value was given.
    """

    option: click.Option
    name: str
    value: str | None
    is_apart: bool = False
    """Whether the value was given as a separate word."""

    @property
    def setting(self) -> str:
        """The name of the setting that the option controls, which is the same for all of its synonyms."""
        return getattr(self.option, "setting", "") or self.option.name or ""

    @property
    def is_repeatable(self) -> bool:
        """Whether the option can be repeated. Otherwise, only its last occurrence takes effect."""
        return self.option.multiple or self.option.count

    @property
    def lacks_value(self) -> bool:
        """Whether the option requires a value but the command line ended before one was given."""
        return self.value is None and takes_value(self.option)

    def __str__(self) -> str:
        """Return the option as a single word that `read_words` can parse."""
        return self.name if self.value is None else f"{self.name}={self.value}"


class UnknownOption(str):
    """A command-line word that looks like an option but is not recognised."""

    __slots__ = ()


Word = TypedOption | UnknownOption | str
"""A parsed command-line word. A plain `str` is a positional argument or `END_OF_OPTIONS`."""


class CompletedArgument(click.Argument):
    """A positional argument that may be omitted if `complete` can infer its value."""

    def __init__(self, *args: Any, **attributes: Any) -> None:
        super().__init__(*args, **{**attributes, "required": False}, callback=self._require)

    def complete(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        """Infer the value of this argument and return the command line with the value filled in. If that is not
        possible, leave the argument out or raise an error.
        """
        raise NotImplementedError

    def _require(self, ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
        if value is None and not ctx.resilient_parsing:
            raise click.MissingParameter(
                ctx=ctx,
                param=param,
                param_hint=repr((self.metavar or "").split()[0].removeprefix("[").removesuffix("]")),
            )
        return value


def options_by_name(parameters: Iterable[click.Parameter]) -> dict[str, click.Option]:
    """Return a mapping from each option name in `parameters`, including aliases, to its option."""
    return {name: option for option in parameters if isinstance(option, click.Option) for name in option.opts}


def takes_value(option: click.Option) -> bool:
    """Check whether the option consumes the next word when no value is attached to it."""
    return not (option.is_flag or option.count or isinstance(option, SwitchOption))


def read_words(line: Sequence[str], options: Mapping[str, click.Option]) -> Iterator[Word]:
    """Yield the options and arguments in `line` in order. Invalid input is passed through for click to report."""
    rest = iter(line)
    for text in rest:
        if text == END_OF_OPTIONS:
            yield from (text, *rest)
        elif text.startswith("--"):
            name, equals, value = text.partition("=")
            if name not in options:
                yield UnknownOption(text)
            else:
                yield TypedOption(options[name], name, value) if equals else _alone(options[name], name, rest)
        elif text.startswith("-") and text != "-":
            yield from _short_options(text[1:], options, rest)
        else:
            yield text


def _alone(option: click.Option, name: str, rest: Iterator[str]) -> TypedOption:
    """Parse an option that has no attached value, consuming the next word if the option requires one."""
    if takes_value(option):
        return TypedOption(option, name, next(rest, None), is_apart=True)
    return TypedOption(option, name, None)


def _short_options(letters: str, options: Mapping[str, click.Option], rest: Iterator[str]) -> Iterator[Word]:
    while letters:
        name, attached = f"-{letters[0]}", letters[1:]
        if (option := options.get(name)) is None:
            yield UnknownOption(f"-{letters}")
            return
        if attached.startswith("=") or (attached and takes_value(option)):
            yield TypedOption(option, name, attached.removeprefix("="))
            return
        yield _alone(option, name, rest)
        letters = attached


def arguments_of(words: Sequence[Word]) -> list[str]:
    """Return the positional arguments in `words`."""
    arguments = [word for word in words if type(word) is str]
    if END_OF_OPTIONS in arguments:
        arguments.remove(END_OF_OPTIONS)
    return arguments


def value_of(name: str, words: Sequence[Word]) -> str | None:
    """Return the last value given for the option `name`, or None if the option was not specified."""
    typed = (word for word in reversed(words) if isinstance(word, TypedOption) and name in word.option.opts)
    return next((word.value for word in typed), None)


def for_click(words: Sequence[Word]) -> list[str]:
    """Rewrite the command line so that click parses it as pflag would. For a non-repeatable option, only the last
    occurrence is kept.
    """
    last = {word.setting: index for index, word in enumerate(words) if isinstance(word, TypedOption)}
    line: list[str] = []
    for index, word in enumerate(words):
        if isinstance(word, str):
            line.append(str(word))
        elif word.is_repeatable or index == last[word.setting]:
            line += _spelled(word)
    return line


def _spelled(typed: TypedOption) -> list[str]:
    option, name, value, _ = typed
    if isinstance(option, SwitchOption) and value is None:
        value = "true"
    if value is None:
        return [name]
    if option.count and len(value) == 1 and value.isdecimal():
        return [name] * int(value)
    if option.is_flag or option.count:
        if value in TRUE_WORDS or value in FALSE_WORDS:
            return [name] if value in TRUE_WORDS else []
        # Click will reject this value. Use the long name, because click's error identifies only long options.
        name = max(option.opts, key=len)
    return [f"{name}={value}"] if name.startswith("--") else [name, value]
