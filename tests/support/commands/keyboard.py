"""A standard input that passes for a terminal, for a command in the test's own process."""

import io


class Keyboard(io.StringIO):
    """It has what a person types."""

    def isatty(self) -> bool:
        return True
