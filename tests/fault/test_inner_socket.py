"""The inner socket to grpcio: only the server itself can use it, it leaves no file, and its end is noticed."""

import tempfile
from pathlib import Path

import grpc
import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.server.calls.methods import Op
from backstay.server.grpcio.frontend import GrpcioFrontend
from tests.support.server.store_servers import RecordingServer, call, on_a_loop, serving


def test_a_grpc_server_that_ends_by_itself_ends_the_wait() -> None:
    async def story() -> None:
        async with serving(native=False) as served:
            inner = _frontend(served).transport._server
            assert inner is not None
            await inner.stop(0)
            with pytest.raises(BackstayError) as caught:
                await served.server.wait()
            assert isinstance(caught.value, errors.StoreDefect)

    on_a_loop(story)


def test_a_stranger_on_the_inner_socket_is_refused() -> None:
    """A direct connection to the inner socket would bypass TLS and the client's certificate."""

    async def story() -> None:
        async with serving(native=False) as served:
            path = _frontend(served).multiplexers[0].inner.path
            async with grpc.aio.insecure_channel(f"unix:{path}") as channel:
                with pytest.raises(grpc.aio.AioRpcError) as caught:
                    await call(channel, Op.STATUS)
            assert caught.value.code() is grpc.StatusCode.PERMISSION_DENIED
            assert served.handler.calls == []

    on_a_loop(story)


def test_the_inner_socket_leaves_nothing_that_could_be_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    place = tmp_path / ("long" * 30)
    place.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(place))

    async def story() -> None:
        async with serving(native=False) as served:
            assert list(place.iterdir()) == []
            async with grpc.aio.insecure_channel(served.address) as channel:
                await call(channel, Op.STATUS)

    on_a_loop(story)
    assert list(place.iterdir()) == []


def test_no_place_for_the_inner_socket_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", "/proc")

    async def story() -> None:
        with pytest.raises(BackstayError) as caught:
            async with serving(native=False):
                pass
        assert isinstance(caught.value, errors.ListeningFailed)

    on_a_loop(story)


def _frontend(served: RecordingServer) -> GrpcioFrontend:
    assert isinstance(served.server.frontend, GrpcioFrontend)
    return served.server.frontend
