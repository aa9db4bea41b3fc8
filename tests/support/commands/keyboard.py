"""A mock stdin that appears to be a terminal, for commands run in the test process."""

import io


class Keyboard(io.StringIO):
    """A mock terminal stdin that contains the user's input."""

    def isatty(self) -> bool:
        return True
