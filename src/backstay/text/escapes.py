"""Escapes control characters in untrusted names so that the terminal does not interpret them."""


def escaped(text: str) -> str:
    """Return `text` as a single line, with control characters escaped."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else _escape(character) for character in text)


def _escape(character: str) -> str:
    return character.encode("unicode_escape", "backslashreplace").decode("ascii")
