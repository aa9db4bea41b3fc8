"""Escapes for the control characters in names that other people have chosen, which a terminal would obey."""


def escaped(text: str) -> str:
    """`text` as one line, with control characters escaped."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else _escape(character) for character in text)


def _escape(character: str) -> str:
    return character.encode("unicode_escape", "backslashreplace").decode("ascii")
