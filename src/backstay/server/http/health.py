"""The `/health`, `/livez` and `/readyz` endpoints, which return the same responses as etcd.

    /health   {"health":"true","reason":""}               503 and a reason if an alarm is active or a read fails
    /livez    "ok", or one line per check with ?verbose   ?exclude=NAME skips a check; /livez/NAME runs only one
    /readyz   like /livez, with more checks               passes under a NOSPACE alarm because reads still work

The checks read a key through the same inbox as client requests, so an unresponsive server is reported as unhealthy.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from backstay.server.calls.contract import SERIALIZABLE, Conn, Reply
from backstay.server.calls.inbox import Inbox
from backstay.server.calls.methods import Op
from backstay.server.http.messages import TEXT, Request, Response, not_found, only, text
from backstay.server.http.statistics import Statistics
from backstay.store.request_errors import PERMISSION_DENIED, USER_EMPTY

READ_SECONDS = 7.0
"""The timeout for a health check read. It matches etcd's request timeout of five seconds plus two election timeouts."""
PROBED_KEY = b"health"
HARMLESS = {PERMISSION_DENIED.text, USER_EMPTY.text}
"""Errors that do not fail a health check. The check is unauthenticated, so a healthy server may deny the read."""

Checked = Callable[[str, str, bool], None]
"""A callback invoked after each health check with the endpoint (`livez` or `readyz`), the check name and whether the
check passed.
"""
NOBODY = Conn(0)
"""The connection ID used by health checks, which have no client connection."""

Check = Callable[[], Awaitable[str]]
"""A health check that returns the reason for its failure, or an empty string if it passes."""


class Health:
    """The handlers for the health, liveness and readiness endpoints."""

    def __init__(self, inbox: Inbox, statistics: Statistics, checked: Checked) -> None:
        self._inbox = inbox
        self._checked = checked
        self._statistics = statistics
        self._live: dict[str, Check] = {"serializable_read": self._read_here}
        self._ready: dict[str, Check] = {
            "data_corruption": self._find_corruption,
            "serializable_read": self._read_here,
            "linearizable_read": self._read,
            "non_learner": self._pass,
        }

    async def health(self, request: Request) -> Response:
        """Handle `/health`."""
        if request.method != "GET":
            return only("GET")
        reason = await self._reason(request)
        reported = json.dumps({"health": "false" if reason else "true", "reason": reason}, separators=(",", ":"))
        if reason:
            return text(HTTPStatus.SERVICE_UNAVAILABLE, reported + "\n")
        return Response(HTTPStatus.OK, TEXT, reported.encode())

    async def live(self, request: Request) -> Response:
        """Handle `/livez` and `/livez/NAME`."""
        return await self._checks(request, "livez", self._live)

    async def ready(self, request: Request) -> Response:
        """Handle `/readyz` and `/readyz/NAME`."""
        return await self._checks(request, "readyz", self._ready)

    async def _reason(self, request: Request) -> str:
        excluded = set(request.query.get("exclude", ()))
        for alarm in self._statistics.alarms():
            if alarm not in excluded:
                return f"ALARM {alarm}"
        serializable = (request.query.get("serializable") or [""])[0] == "true"
        failure = await (self._read_here() if serializable else self._read())
        return f"RANGE ERROR:{failure}" if failure else ""

    async def _checks(self, request: Request, name: str, checks: dict[str, Check]) -> Response:
        _, _, one = request.path.removeprefix("/").partition("/")
        if request.path != f"/{name}":
            if one not in checks:
                return not_found()
            checks = {one: checks[one]}
        if request.method != "GET":
            return only("GET")
        excluded = set(request.query.get("exclude", ())) if request.path == f"/{name}" else set()
        lines, failed = [], False
        for check, run in checks.items():
            if check in excluded:
                continue
            why = await run()
            self._checked(name, check, not why)
            failed = failed or bool(why)
            lines.append(f"[-]{check} failed: {why}\n" if why else f"[+]{check} ok\n")
        if failed:
            return text(HTTPStatus.SERVICE_UNAVAILABLE, "".join(lines) + "\n")
        shown = "".join(lines) if "verbose" in request.query else ""
        return text(HTTPStatus.OK, f"{shown}ok\n")

    # --- checks ---

    async def _find_corruption(self) -> str:
        return "alarm activated: CORRUPT" if "CORRUPT" in self._statistics.alarms() else ""

    async def _read_here(self) -> str:
        return await self._range(SERIALIZABLE)

    async def _read(self) -> str:
        return await self._range(0)

    async def _pass(self) -> str:
        return ""  # The only member of a cluster cannot be a learner.

    async def _range(self, bits: int) -> str:
        waiting: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()

        def deliver(reply: Reply) -> None:
            if not waiting.done():
                waiting.set_result(reply)

        self._inbox.put((Op.RANGE, NOBODY, None, PROBED_KEY, b"", 1, 0, bits), 0, deliver)
        try:
            reply = await asyncio.wait_for(waiting, READ_SECONDS)
        except TimeoutError:
            return "context deadline exceeded"
        if isinstance(reply, tuple) and len(reply) == 2 and reply[1] not in HARMLESS:
            return reply[1]
        return ""
