"""Explains why a text file cannot be parsed: an invisible or unsuitable character, or another encoding than UTF-8."""

SAVE_AS_UTF_8 = "save the file as UTF-8"
_ODD = (
    ("\0", "a NUL byte, which suggests a binary or UTF-16 file", SAVE_AS_UTF_8),
    ("\u00a0", "a no-break space", "replace it with a regular space"),
    ("\u200b", "an invisible character", "retype the line"),
    ("```", "a Markdown code fence", "remove it"),
    ("{{", "a placeholder", "the template was not filled in"),
    ("${", "a placeholder", "the template was not filled in"),
    ("\u201c", "typographic quotes", 'use straight quotes (")'),
    ("\u201d", "typographic quotes", 'use straight quotes (")'),
)


def odd_character(line: str) -> tuple[str, str]:
    """An invisible or unsuitable character in a line, and what to do about it; both empty if there is none."""
    return next(((what, next_step) for marker, what, next_step in _ODD if marker in line), ("", ""))


def odd_line(text: str, line: int) -> tuple[int, str, str]:
    """Find a tab or an odd character near `line`, where a YAML parser stopped.

    Returns the number of the line with this character, from 1 (0 if there is none), and the results of `odd_character`.
    """
    lines = text.splitlines()
    for number in (line, line - 1):  # a parser often reports the line after the wrong one
        written = lines[number - 1] if 0 < number <= len(lines) else ""
        what, next_step = ("a tab", "indent with spaces") if "\t" in written else odd_character(written)
        if what:
            return number, what, next_step
    return 0, "", ""


def undecodable_line(problem: UnicodeDecodeError) -> int:
    """Return the number of the line that has the invalid byte, from 1."""
    return problem.object.count(b"\n", 0, problem.start) + 1
