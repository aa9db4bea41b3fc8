"""A local server for HashiCorp Vault's Transit engine, with one key and two tokens: one can only encrypt, and the other
can also decrypt.
"""

from collections.abc import Sequence
from pathlib import Path

from tests.support.services.blob_servers import LoopbackServer


class TransitServer(LoopbackServer):
    """A standalone Vault Transit engine with in-memory keys. Use it as a context manager."""

    AGENT, OPERATOR, KEY = "agents-token", "operators-token", "backstay"

    def command(self) -> Sequence[str | Path]:
        tokens = ("-encrypt", self.AGENT, "-decrypt", self.OPERATOR)
        return (self.tool.program, "-listen", f"127.0.0.1:{self.port}", *tokens, "-key", self.KEY)

    @property
    def public(self) -> str:
        """The recipient string that identifies this Transit key."""
        return f"vault:http://127.0.0.1:{self.port}/transit/{self.KEY}"
