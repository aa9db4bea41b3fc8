"""An application with both clients, in threads, in tasks and in a forked child. It works until its standard input ends.

    python -m tests.model.client_actors JOURNAL ENDPOINT...

Each actor appends what it has seen to JOURNAL, one JSON object a line. All processes of a machine share the monotonic clock.
"""

import asyncio
import itertools
import json
import os
import sys
import threading
import time
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from backstay import connect, connect_async
from backstay.client import AsyncEtcd, Change, Etcd
from backstay.errors import BackstayError
from tests.model.failing_cluster import PASSWORD, USER

PAUSE_SECONDS, LEASE_SECONDS = 0.2, 5
LOGIN: dict[str, Any] = {"user": USER, "password": PASSWORD, "timeout": 3}
KINDS = ("put", "watch", "quiet", "lock", "campaign")
ACTORS = [
    f"{process} {style} {kind}" for process in ("parent", "child") for style in ("sync", "async") for kind in KINDS
]


class Actor:
    """The journal of one actor."""

    def __init__(self, journal: int, name: str) -> None:
        self._journal, self.name, self.kind = journal, name, name.split()[-1]
        self.key = f"written/{name}"

    def note(self, what: str, **fields: object) -> None:
        entry = {"actor": self.name, "what": what, "time": time.monotonic(), **fields}
        os.write(self._journal, json.dumps(entry).encode() + b"\n")

    def saw(self, change: Change[str]) -> None:
        assert change.value is not None
        self.note(
            "change", key=change.key, value=change.value.text, revision=change.revision, version=change.value.version
        )

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """An error that may pass is allowed; the test then waits for the next success."""
        try:
            yield
        except BackstayError as problem:
            self.note("error" if problem.kind.retryable else "crash", text=str(problem))

    @contextmanager
    def holding(self, lock: Any) -> Iterator[None]:
        self.note("acquired", revision=lock.revision)
        lock.on_lost(partial(self.note, "told", revision=lock.revision))
        try:
            yield
        finally:
            self.note("released", revision=lock.revision)

    @contextmanager
    def guarded(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            self.note("crash", text=traceback.format_exc())


def act(actor: Actor, etcd: Etcd, changes: dict[str, Iterator[Change[str]]]) -> None:
    with actor.guarded():
        for change in changes.get(actor.kind, ()):
            actor.saw(change)
        while True:
            with actor.attempt():
                if actor.kind == "put":
                    value = str(time.monotonic())
                    actor.note("put", value=value, revision=etcd.put(actor.key, value))
                    actor.note("get", value=value, found=(etcd.get(actor.key) or b"").decode())
                else:
                    block = etcd.lock if actor.kind == "lock" else partial(etcd.campaign, value=actor.name)
                    with block(actor.kind, seconds=LEASE_SECONDS) as lock, actor.holding(lock):
                        lock.wait_lost(PAUSE_SECONDS)
            time.sleep(PAUSE_SECONDS)


async def act_async(actor: Actor, etcd: AsyncEtcd, since: int) -> None:
    with actor.guarded():
        if actor.kind in ("watch", "quiet"):
            async for change in etcd.watch(prefix="written/" if actor.kind == "watch" else "quiet", since=since):
                actor.saw(change)
        while True:
            with actor.attempt():
                if actor.kind == "put":
                    value = str(time.monotonic())
                    actor.note("put", value=value, revision=await etcd.put(actor.key, value))
                    actor.note("get", value=value, found=(await etcd.get(actor.key) or b"").decode())
                else:
                    block = etcd.lock if actor.kind == "lock" else partial(etcd.campaign, value=actor.name)
                    async with block(actor.kind, seconds=LEASE_SECONDS) as lock:
                        with actor.holding(lock):
                            await lock.wait_lost(PAUSE_SECONDS)
            await asyncio.sleep(PAUSE_SECONDS)


async def _together(work: list[Callable[[], Awaitable[None]]]) -> None:
    await asyncio.gather(*(start() for start in work))


def main(path: str, *endpoints: str) -> None:
    """The child inherits both clients, with their connections and logins, and two open watches."""
    journal = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    etcd, asynchronous = connect(endpoints, **LOGIN), connect_async(endpoints, **LOGIN)
    changes: dict[str, Any] = {"watch": etcd.watch(prefix="written/"), "quiet": etcd.watch("quiet")}
    loop = asyncio.new_event_loop()
    since = loop.run_until_complete(asynchronous.put("started", ""))
    child = os.fork()
    actors = [Actor(journal, name) for name in ACTORS if name.startswith("parent" if child else "child")]
    waiting = [partial(act_async, actor, asynchronous, since) for actor in actors if "async" in actor.name]
    work = [partial(act, actor, etcd, changes) for actor in actors if "async" not in actor.name]
    run_loop = partial(loop.run_until_complete if child else asyncio.run, _together(list(waiting)))
    for target in itertools.chain(work, [run_loop]):
        threading.Thread(target=target, daemon=True).start()
    sys.stdin.read()
    if child:
        os.waitpid(child, 0)
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
