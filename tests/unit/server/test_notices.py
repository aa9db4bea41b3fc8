"""Notices of the native wire, read on the event loop."""

import asyncio
import socket
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

from backstay.server.native.notices import NoticeHandler


def test_a_notice_that_cannot_be_answered_takes_no_other_with_it() -> None:
    """They come in lists, and behind each somebody waits."""
    heard: list[str] = []

    def ended(why: str) -> None:
        heard.append(why)
        if why == "first":
            raise LookupError(why)

    async def story() -> None:
        near, far = socket.socketpair()
        with near, far:
            notices = Mock(side_effect=lambda: near.recv(1) and [("ended", "first"), ("ended", "second")])
            wire = SimpleNamespace(notices_descriptor=near.fileno(), notices=notices)
            handler = NoticeHandler(cast(Any, wire), Mock(), [], {}, Mock(), ended)
            handler.open()
            far.send(b"!")
            while not heard:
                await asyncio.sleep(0)
            handler.close()

    asyncio.run(story())
    assert heard == ["first", "second"]
