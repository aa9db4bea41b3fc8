"""The console's HTTP server, which listens on 127.0.0.1.

Up to two pages are computed at a time in worker threads. If a page takes longer than `WAIT_SECONDS`, the browser
receives a loading page that immediately repeats the request, while the computation continues in the background.
"""

import asyncio
import functools
import itertools
import logging
import re
import socket
import sys
from asyncio.subprocess import Process
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http import HTTPStatus

from backstay import errors
from backstay.console.access_control import SAFETY, TOKEN, Guard, Visitor
from backstay.console.pages import clusters, page_of
from backstay.console.pages.error import page as problem_page
from backstay.console.peer_user import peer_uid
from backstay.console.request_context import RedirectRequired, Visit
from backstay.console.responses import Answer, Output, Page, Redirect
from backstay.console.site import Dataset, Site
from backstay.console.source_cache import StateCache
from backstay.console.templates import filled, static
from backstay.console.urls import without
from backstay.errors.known_values import typed_in
from backstay.server.calls.contract import Conn
from backstay.server.http.connection import HttpConnection, Serve
from backstay.server.http.messages import Exchange, Headers, Request, Response

HOST = "127.0.0.1"
WAIT_SECONDS = 0.8
_AGAIN_SECONDS = 20.0
"""The timeout for a repeated request, during which the browser shows the loading page."""
_AT_A_TIME = 2
_MOST_WAITING = 16
_HELD_BYTES = 1 << 20
"""The amount of command output that is buffered. Output smaller than this is sent only after the command has succeeded."""
_SUCCESS = (0, errors.ExitStatus.WARNINGS)
_NO_MATCH = 1
"""The exit status of a search with no matches."""
_UNSAFE_IN_NAMES = re.compile(r'[^ -~]|["\\]')
_HTML: Headers = (("Content-Type", "text/html; charset=utf-8"),)
_FILES = {"console.css": "text/css; charset=utf-8", "console.js": "text/javascript; charset=utf-8"}
_FORMS = {
    "json": "application/json",
    "yaml": "text/yaml; charset=utf-8",
    "manifests": "text/yaml; charset=utf-8",
    "raw": "application/octet-stream",
}
"""The content type for each output format of a command."""

_log = logging.getLogger(__name__)


class _Connection(HttpConnection):
    """An HTTP connection that registers itself in `opened` for as long as it is open."""

    def __init__(self, serve: Serve, conn: Conn, opened: dict[asyncio.Transport, Conn]) -> None:
        super().__init__(serve, conn)
        self._opened = opened
        self._own: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._own = transport
        self._opened[transport] = self._conn
        super().connection_made(transport)

    def connection_lost(self, problem: Exception | None) -> None:
        if self._own is not None:
            self._opened.pop(self._own, None)
        super().connection_lost(problem)


class Console:
    """The console's HTTP server. `renewed` is called with each new access token. Downloads are produced by running
    backstay commands, with `environment` as their environment variables.
    """

    def __init__(self, site: Site, renewed: Callable[[str], None], environment: Mapping[str, str]) -> None:
        self.guard = Guard(renewed)
        self.browser_users: Collection[int] = ()
        """The IDs of the local users who can log in once without a login link. This avoids passing the link to the
        browser on its command line, where all local users could read it.
        """
        self._site, self._cache = site, StateCache(site)
        self.environment = environment
        self._numbers = itertools.count(1)
        self._workers = ThreadPoolExecutor(_AT_A_TIME, "page")
        self._waiting: dict[str, asyncio.Future[Answer]] = {}
        """Pages that were not ready in time and are waiting for a repeated request, keyed by URL."""
        self._listening: asyncio.Server | None = None
        self._connections: dict[asyncio.Transport, Conn] = {}
        self._commands: set[Process] = set()
        """The subprocesses that are still streaming output or shutting down."""

    async def listen(self, port: int) -> int:
        """Start listening on `port` (0 selects a free port) and return the actual port. Raise `ListeningFailed` on error."""
        try:
            listener = socket.create_server((HOST, port))
        except OSError as problem:
            raise errors.ListeningFailed(
                f"cannot listen on port {port}",
                where=f"{HOST}:{port}",
                why=problem.strerror or str(problem),
                next_step="specify a different port with --port, or use --port 0 to pick a free one",
            ) from problem
        return await self.listen_on(listener)

    async def listen_on(self, listener: socket.socket) -> int:
        """Start listening on a bound socket and return its port."""

        def connection() -> _Connection:
            return _Connection(self._serve, Conn(next(self._numbers)), self._connections)

        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._listening = await asyncio.get_running_loop().create_server(connection, sock=listener)
        port: int = listener.getsockname()[1]
        return port

    def prepare(self) -> None:
        """Start preloading the data for the overview page. If loading fails, the error is shown when the page is requested."""
        if len(self._site.datasets) == 1:
            (dataset,) = self._site.datasets.values()
            self._workers.submit(prepare, self._site, self._cache, dataset)
        else:
            self._workers.submit(clusters.page, self._site)

    async def close(self) -> None:
        """Stop listening, abort all connections and close all data sources."""
        if self._listening is not None:
            self._listening.close()
        for connection in tuple(self._connections):
            connection.abort()
        await asyncio.gather(*map(_ended, tuple(self._commands)), return_exceptions=True)
        await asyncio.to_thread(self._workers.shutdown, wait=True, cancel_futures=True)
        self._cache.close()

    async def _serve(self, exchange: Exchange) -> None:
        request = exchange.request
        refusal = self.guard.refusal(request) or _static(request) or self.guard.admission(request)
        if refusal is not None:
            exchange.respond(_safe(refusal))
            return
        visitor = self.guard.visitor(request)
        if visitor is Visitor.STRANGER and self._is_expected_browser(request):
            self.browser_users = ()
            exchange.respond(_safe(self.guard.invitation(request)))
            return
        if visitor is not Visitor.KNOWN:
            values = {"is_from_elsewhere": visitor is Visitor.FROM_ELSEWHERE}
            exchange.respond(_page(Page("door.html", values, HTTPStatus.FORBIDDEN)))
            return
        answer = await self._answer(request)
        if isinstance(answer, Output):
            await self._run(exchange, answer)
        elif isinstance(answer, Redirect):
            exchange.respond(_safe(Response(HTTPStatus.SEE_OTHER, (("Location", answer.target),), b"")))
        else:
            with typed_in(self._site.shell):
                exchange.respond(_page(answer))

    def _is_expected_browser(self, request: Request) -> bool:
        if not self.browser_users:
            return False
        transports = (transport for transport, conn in self._connections.items() if conn is request.conn)
        users = (peer_uid(one.get_extra_info("peername"), one.get_extra_info("sockname")) for one in transports)
        return any(user in self.browser_users for user in users)

    async def _answer(self, request: Request) -> Answer:
        """Return the requested page, or a loading page that repeats the request if the page is not ready in time."""
        target = without(request, TOKEN)
        future, timeout = self._waiting.pop(target, None), _AGAIN_SECONDS
        if future is None:
            timeout = WAIT_SECONDS
            work = functools.partial(self._answer_to, request)
            future = asyncio.get_running_loop().run_in_executor(self._workers, work)
        # Downloads wait indefinitely, because a client would mistake the loading page for the data.
        is_download = "as" in request.query
        done, _ = await asyncio.wait((future,), timeout=None if is_download else timeout)
        if done:
            return future.result()
        while len(self._waiting) >= _MOST_WAITING:
            self._waiting.pop(next(iter(self._waiting))).cancel()
        self._waiting[target] = future
        return Page("waiting.html", {"target": target}, HTTPStatus.ACCEPTED)

    def _answer_to(self, request: Request) -> Answer:
        with typed_in(self._site.shell):
            return answer_to(self._site, self._cache, request)

    def _without_key_files(self, words: Sequence[str]) -> list[str]:
        """Remove the `--identity FILE` arguments from a command, because the files may no longer exist. The console
        reads the private keys at startup and passes them to commands in `BACKSTAY_IDENTITY` instead.

        The arguments are kept if that variable is not set, or if the command uses `--identity kms`.
        """
        places = [place for place, word in enumerate(words[:-1]) if word == "--identity"]
        if "BACKSTAY_IDENTITY" not in self.environment or any(words[place + 1] == "kms" for place in places):
            return list(words)
        return [word for place, word in enumerate(words) if place not in places and place - 1 not in places]

    async def _run(self, exchange: Exchange, output: Output) -> None:
        """Stream a command's output to the client. The command runs in a subprocess so that its output is the same as
        in a terminal.
        """
        end = output.words.index("--") if "--" in output.words else len(output.words)
        words = [
            *self._without_key_files(output.words[:end]),
            "--quiet",
            *(("-o", output.form) if output.form in ("json", "yaml") else ()),
            *output.words[end:],
        ]
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-P", "-m", "backstay", *words,
            stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
            env=dict(self.environment),
        )  # fmt: skip
        assert process.stdout is not None
        assert process.stderr is not None
        self._commands.add(process)
        success: tuple[int, ...] = _SUCCESS
        complaint = asyncio.ensure_future(process.stderr.read())
        try:
            try:
                piece = await process.stdout.readexactly(_HELD_BYTES)
            except asyncio.IncompleteReadError as ended:
                piece = ended.partial
                if piece.strip() == b"[]":
                    success = (*_SUCCESS, _NO_MATCH)
                if await process.wait() not in (success if piece else success[:1]):
                    text = (await complaint).decode("utf-8", "replace")
                    exchange.respond(_page(Page("command.html", {"text": text}, HTTPStatus.BAD_GATEWAY)))
                    return
            name = _UNSAFE_IN_NAMES.sub("_", output.name)
            saved = (("Content-Disposition", f'attachment; filename="{name}"'),) if name else ()
            exchange.begin(HTTPStatus.OK, (("Content-Type", _FORMS[output.form]), *saved, *SAFETY))
            while piece and exchange.request.method != "HEAD" and not exchange.gone.is_set():
                await exchange.write(piece)
                piece = await process.stdout.read(1 << 16)
            if not piece and await process.wait() not in success:
                # Aborting the connection is the only way to signal that the response is incomplete.
                self._abort(exchange.request.conn)
            else:
                exchange.end()
        finally:
            complaint.cancel()
            await _ended(process)
            self._commands.discard(process)

    def _abort(self, conn: Conn) -> None:
        for transport in [transport for transport, own in self._connections.items() if own is conn]:
            transport.abort()


async def _ended(process: Process) -> None:
    """Kill a subprocess if it is still running, and wait until its pipes are closed."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            process.kill()
    await process.communicate()
    await asyncio.sleep(0)


def prepare(site: Site, cache: StateCache, dataset: Dataset) -> None:
    """Open the latest state of a dataset and build its key index."""
    backups, _ = site.backups(dataset), site.status_of(dataset)
    if backups or not dataset.is_repository:
        with Visit(site, cache, dataset, (), {}).state() as state:
            dataset.has_objects = bool(state.object_groups)


def answer_to(site: Site, cache: StateCache, request: Request) -> Answer:
    """Return the response to a request, converting errors into error pages."""
    query = {name: values[-1] for name, values in request.query.items()}
    parts = [segment for segment in request.path.split("/") if segment]
    try:
        answer = page_of(site, cache, parts, query)
    except RedirectRequired as found:
        return Redirect(found.target)
    except errors.BackstayError as problem:
        return problem_page(site, cache, parts, query, problem)
    if isinstance(answer, Output) and answer.form not in _FORMS:
        unknown = errors.Usage(
            f"this page is not available in the format `{answer.form}`",
            next_step="use `as=json` or `as=yaml` in the URL",
        )
        return problem_page(site, cache, parts, query, unknown)
    return answer


def _static(request: Request) -> Response | None:
    """Serve the style sheet or script, neither of which contains cluster data. Return None for other paths."""
    name = request.path.removeprefix("/-/")
    if name not in _FILES or name == request.path:
        return None
    return Response(HTTPStatus.OK, (("Content-Type", _FILES[name]),), static(name).encode())


def _page(page: Page) -> Response:
    return _safe(Response(page.status, _HTML, filled(page.template, page.values)))


def _safe(response: Response) -> Response:
    return Response(response.status, (*response.headers, *SAFETY), response.body)
