"""Decodes a text file that a person wrote, in the encoding of the editor: UTF-8, or the encoding of its byte-order mark.

ef bb bf        UTF-8 with a mark, as written by Notepad and PowerShell's `Out-File -Encoding utf8`
ff fe / fe ff   UTF-16, as written by PowerShell's `>`
"""

import codecs

_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, because it begins with the same mark
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

_LOOKED_AT_BYTES = 4096
_ODD = (
    ("\u00a0", "a no-break space", "write an ordinary one"),
    ("\u200b", "an invisible character", "write the line again"),
    ("```", "the fence of a code block", "remove it"),
    ("{{", "a placeholder", "the template was not filled in"),
    ("${", "a placeholder", "the template was not filled in"),
    ("\u201c", "typographic quotes", 'write "'),
    ("\u201d", "typographic quotes", 'write "'),
)


def marked_encoding(content: bytes) -> str:
    """The encoding that the byte-order mark of `content` names; empty if it has no mark."""
    return next((encoding for mark, encoding in _MARKS if content.startswith(mark)), "")


def decode_leniently(content: bytes, default: str = "utf-8") -> str:
    """The text without its mark, with U+FFFD for wrong bytes. Without a mark, its encoding is `default`."""
    return content.decode(marked_encoding(content) or default, "replace").removeprefix("\ufeff")


def decode_text(content: bytes) -> str:
    """The text without its mark. Raises `UnicodeDecodeError`, whose `start` counts from the beginning of `content`."""
    if encoding := marked_encoding(content):
        return content.decode(encoding).removeprefix("\ufeff")
    zero = content.find(b"\0", 0, _LOOKED_AT_BYTES)
    if zero >= 0:
        raise UnicodeDecodeError(
            "utf-8",
            content,
            zero,
            zero + 1,
            "the file is not text, or is UTF-16 without a byte order mark: save it as UTF-8",
        )
    return content.decode("utf-8")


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


def line_at(content: bytes, position: int) -> int:
    """The line of a byte, from 1."""
    return content.count(b"\n", 0, position) + 1
