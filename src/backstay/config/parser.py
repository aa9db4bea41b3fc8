"""Parses `backstay.toml` into a `Configuration`, or reports all of its errors.

This module parses the TOML, and `sections` interprets the tables. For invalid TOML, only the first error is reported
because the rest of the file cannot be parsed.
"""

import functools
import os
import re
import tomllib
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from backstay import errors
from backstay.config.model import Configuration
from backstay.config.problems import PAGE, Mistake
from backstay.config.sections import DocumentReader
from backstay.config.toml_lines import lines_of_keys
from backstay.policy.tiers import BUILT_IN
from backstay.text.plural import counted
lazy from backstay.config.hints import syntax_mistake
lazy from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

LARGEST_FILE = 256 * 1024
LONGEST_LINE = 2048
"""The maximum line length. It is limited because tomllib's parsing time is quadratic in the length of a dotted key."""
MOST_KEY_PARTS = 32
"""The maximum number of parts in a dotted key. It is limited because tomllib's memory use is quadratic in the key's length."""
_LONG_KEY = re.compile(rf"""[\s\[]*+(?:(?:[\w-]++|"(?:[^"\\]|\\.)*+"|'[^']*+')\s*+\.\s*+){{{MOST_KEY_PARTS}}}""")


@dataclass(frozen=True, slots=True)
class Reading:
    """The result of parsing a configuration: either a `configuration` or its errors in line order."""

    configuration: Configuration | None
    mistakes: tuple[Mistake, ...]

    def require(self, file: str) -> Configuration:
        """Return the configuration, or raise `ConfigurationInvalid` with all of the errors in `file`."""
        if self.configuration is None:
            count = len(self.mistakes)
            raise errors.ConfigurationInvalid(
                f"the configuration file contains {counted(count, 'error')}",
                where=f"{file}:{self.mistakes[0].line}",
                why="\n".join(mistake.text(file) for mistake in self.mistakes),
            )
        return self.configuration


def check_file(path: Path) -> Reading:
    """Read a configuration file for validation. Unlike `load`, this treats an empty file as an error. Raise `OSError`
    if the file cannot be read.
    """
    reading = read_file(path)
    if reading.configuration is None or reading.configuration != Configuration({}, {}, dict(BUILT_IN), None):
        return reading
    return _unreadable(
        1, "the file is empty, possibly because a template failed to render", "add a [clusters.NAME] table"
    )


def load(path: Path) -> Configuration:
    """Load a configuration file. Raise `ConfigurationInvalid` if it has errors, and `OSError` if it cannot be read."""
    return read_file(path).require(str(path))


def read_file(path: Path) -> Reading:
    """Read and parse a configuration file, returning any errors in the result. Raise `OSError` if the file cannot be read."""
    with path.open("rb") as file:
        content = file.read(LARGEST_FILE + 1)
        modified = datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC)
    reading = read(content)
    if reading.configuration is None:
        return reading
    return replace(reading, configuration=replace(reading.configuration, modified=modified, file=path.absolute()))


@functools.lru_cache(maxsize=4)
def read(content: bytes) -> Reading:
    """Parse the contents of a configuration file. Errors are returned in the result rather than raised.

    Recent results are cached because a command may need the same file once per cluster.
    """
    try:
        text = text_with_newlines(content)
    except UnicodeDecodeError as problem:
        return _unreadable(undecodable_line(problem), "the file is not valid UTF-8", SAVE_AS_UTF_8)
    if len(content) > LARGEST_FILE:
        return _unreadable(1, f"the file is larger than {LARGEST_FILE} bytes", "specify a configuration file")
    for number, line in enumerate(text.split("\n"), start=1):
        if len(line) > LONGEST_LINE:
            return _unreadable(
                number, f"the line is longer than {LONGEST_LINE} characters", "put each element on a separate line"
            )
        if _LONG_KEY.match(line):
            return _unreadable(number, f"the key has more than {MOST_KEY_PARTS} parts", f"see {PAGE}")
    try:
        document = tomllib.loads(text)
        lines = lines_of_keys(text)
    except RecursionError:
        return _unreadable(1, "values are nested too deeply", f"see {PAGE}")
    except ValueError as problem:
        return _unreadable(*syntax_mistake(text, str(problem)))
    reader = DocumentReader(lines)
    configuration = reader.configuration(document)
    mistakes = tuple(sorted(reader.mistakes))
    return Reading(None if mistakes else configuration, mistakes)


def text_with_newlines(content: bytes) -> str:
    r"""Decode a file as UTF-8 and normalise its line endings to `\n`. Raise `UnicodeDecodeError` if it is not valid UTF-8."""
    return content.decode("utf-8-sig").replace("\r\n", "\n").replace("\r", "\n")


def _unreadable(line: int, problem: str, suggestion: str) -> Reading:
    return Reading(None, (Mistake(line, "", problem, "a TOML document", suggestion),))
