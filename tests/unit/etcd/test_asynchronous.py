"""The asynchronous client: written by a program from the synchronous one."""

import ast
import asyncio

import pytest

from backstay.etcd.asynchronous.tasks import Event
from tools import async_client


@pytest.mark.parametrize("source", async_client.SOURCES)
def test_each_module_is_the_twin_of_the_synchronous_one(source: str) -> None:
    committed = async_client.twin_of(source).read_text()
    assert code(committed) == code(async_client.text(source)), "run `python -m tools.async_client`"


def code(text: str) -> list[str]:
    """The statements of a module without its imports, which ruff sorts and thins out."""
    return [ast.dump(node) for node in ast.parse(text).body if not isinstance(node, ast.Import | ast.ImportFrom)]


def test_an_event_is_waited_for_until_it_is_set_or_the_time_is_over() -> None:
    async def main() -> None:
        event = Event()
        assert not await event.wait(0.001)
        asyncio.get_running_loop().call_soon(event.set)
        assert await event.wait(60)
        assert await event.wait()

    asyncio.run(main())
