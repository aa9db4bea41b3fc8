"""The responses to the transaction with which Kubernetes updates a key (`formats.requests.kubernetes_update`)."""

from backstay.formats.protowire import varint
from backstay.server.handler.context import HandlerContext


class UpdateReplies:
    """The responses to successful updates. They differ only in the revision, so the rest is encoded once."""

    def __init__(self, context: HandlerContext) -> None:
        self._header = context.header_frame
        self._frames: dict[int, tuple[bytes, bytes]] = {}
        """The fixed parts of a response, by the length of the revision as a varint.

        A response has the revision twice: after the first part, and after the second.
        """

    def at(self, revision: int) -> bytes:
        """The response to the update that created `revision`."""
        number = varint(revision)
        frame = self._frames.get(len(number)) or self._frame(len(number))
        return b"".join((frame[0], number, frame[1], number))

    def _frame(self, size: int) -> tuple[bytes, bytes]:
        start, end = self._header
        put = bytes((0x1A, size + 5, 0x12, size + 3, 0x0A, size + 1, 0x18))
        frame = b"\x0a" + varint(len(start) + size + len(end)) + start, end + b"\x10\x01" + put
        self._frames[size] = frame
        return frame
