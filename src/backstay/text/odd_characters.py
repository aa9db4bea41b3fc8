"""Diagnoses why a text file cannot be parsed, such as an invisible or invalid character or an encoding other than UTF-8."""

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
    """Look for an invisible or invalid character, a code fence or a template placeholder in `line`. Return a
    description and a suggested fix, or two empty strings if none is found.
    """
    return next(((what, next_step) for marker, what, next_step in _ODD if marker in line), ("", ""))


def odd_line(text: str, line: int) -> tuple[int, str, str]:
    """Look for a tab or an invalid character near `line`, where a YAML parser reported an error.

    Returns the 1-based line number (0 if nothing is found), a description and a suggested fix.
    """
    lines = text.splitlines()
    for number in (line, line - 1):  # Parsers often report the line after the one that contains the error.
        written = lines[number - 1] if 0 < number <= len(lines) else ""
        what, next_step = ("a tab", "indent with spaces") if "\t" in written else odd_character(written)
        if what:
            return number, what, next_step
    return 0, "", ""


def undecodable_line(problem: UnicodeDecodeError) -> int:
    """Return the 1-based number of the line that contains the invalid byte."""
    return problem.object.count(b"\n", 0, problem.start) + 1
