"""Runs the web console in a background thread and provides an HTTP client for testing it without a browser.

Example:

    with served(site) as console:
        assert console.get("/shop").status == 200
        assert console.get("/shop", cookie=False).status == 403
"""

import asyncio
import http.client
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from backstay.console.responses import Options
from backstay.console.server import Console
from backstay.console.site import Site, datasets_of
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources

SECONDS = 60.0


class Answer(NamedTuple):
    """An HTTP response from the console."""

    status: int
    headers: Mapping[str, str]
    body: str


class ConsoleClient:
    """An HTTP client for a running console. `links` collects the login tokens that the console would print to the
    terminal. The last token is the current one.
    """

    def __init__(self, console: Console, port: int, links: list[str]) -> None:
        self.console, self.port, self.links = console, port, links
        self.base = f"http://{console.guard.host_name}:{port}"
        self.cookie = ""
        self.enter()

    def enter(self) -> None:
        """Log in with the current token and store the session cookie."""
        self.cookie = self.get(f"/?token={self.links[-1]}", cookie=False).headers["Set-Cookie"].partition(";")[0]

    def run(self, words: Sequence[str]) -> str:
        """Run a command displayed on a console page and return its stdout."""
        line = [sys.executable, "-m", "backstay", *words]
        done = subprocess.run(line, env=dict(self.console.environment), capture_output=True, text=True, check=False)
        assert done.returncode in (0, 3), done.stderr
        return done.stdout

    def get(self, target: str, *, cookie: bool = True, method: str = "GET", **headers: str) -> Answer:
        """Send a request and return the response, retrying while the page is still being computed."""
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        given.setdefault("Host", self.base.removeprefix("http://"))
        if cookie:
            given["Cookie"] = self.cookie
        while True:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=SECONDS)
            try:
                connection.request(method, target, headers=given)
                found = connection.getresponse()
                body = found.read().decode("utf-8", "replace")
            finally:
                connection.close()
            if found.status != http.HTTPStatus.ACCEPTED:
                return Answer(found.status, dict(found.getheaders()), body)


def browser_like() -> urllib.request.OpenerDirector:
    """Return an HTTP client that stores cookies and connects to 127.0.0.1, as a browser does for any subdomain of localhost."""

    def connect(host: str, **options: Any) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", int(host.rpartition(":")[2]), **options)

    class Loopback(urllib.request.HTTPHandler):
        def http_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
            return self.do_open(connect, req)

    return urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(), Loopback()
    )


def site_of(source: Path, state: Path, *, show_secrets: bool = False) -> Site:
    """Return a console site for one source, opened without private keys."""
    # Use a separate host root so that the console does not look for an etcd on the machine running the test.
    environment = {
        "BACKSTAY_STATE_DIR": str(state),
        "TMPDIR": str(state.parent),
        "BACKSTAY_HOST_ROOT": str(state.parent),
    }
    access = Access.from_arguments((), environment)
    sources = Sources(resolve({}, {}), access, cache=NO_CACHE)
    return Site(datasets_of(str(source), access, "", Options()), sources, Settings(), show_secrets=show_secrets)


@contextmanager
def served(site: Site, environment: Mapping[str, str] | None = None) -> Iterator[ConsoleClient]:
    """Serve `site` for the duration of the block."""
    links: list[str] = []
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name="console")
    thread.start()
    console = Console(site, links.append, environment or {})
    links.append(console.guard.token)
    try:
        port = asyncio.run_coroutine_threadsafe(console.listen(0), loop).result(SECONDS)
        yield ConsoleClient(console, port, links)
    finally:
        asyncio.run_coroutine_threadsafe(console.close(), loop).result(SECONDS)
        loop.call_soon_threadsafe(loop.stop)
        thread.join(SECONDS)
        loop.close()
