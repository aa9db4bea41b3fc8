"""Controls Debian's `chromium` directly through the DevTools protocol over two pipes, without a WebDriver or client
library.

    with Browser() as browser:
        page = browser.open("http://127.0.0.1:23790/...")
        page.click("text of a link"); page.evaluate("document.title"); page.picture(Path("page.png"))
"""

import base64
import itertools
import json
import os
import select
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from types import TracebackType
from typing import Any, Self

PROGRAM = shutil.which("chromium") or ""
SECONDS = 120.0


class Browser:
    """A headless browser with a temporary profile. Use it as a context manager."""

    def __init__(self) -> None:
        self._profile = tempfile.mkdtemp(prefix="backstay-browser-")
        to_browser, self._write = os.pipe()
        self._read, from_browser = os.pipe()
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
                   "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic",
                   "--hide-scrollbars", f"--user-data-dir={self._profile}", "about:blank"]  # fmt: skip
        # Chromium reads commands from file descriptor 3 and writes responses to descriptor 4.
        line = f'exec {PROGRAM} "$@" 3<&{to_browser} 4>&{from_browser}'
        self._process = subprocess.Popen(
            ["bash", "-c", line, "browser", *options], pass_fds=(to_browser, from_browser),
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        os.close(to_browser)
        os.close(from_browser)
        self._numbers = itertools.count(1)
        self._buffer = b""
        self.events: list[dict[str, Any]] = []

    def open(self, address: str = "about:blank", *, width: int = 1440, height: int = 900, dark: bool = False) -> Page:
        """Open `address` in a new window that has no cookies."""
        context = self.call("Target.createBrowserContext")["browserContextId"]
        target = self.call("Target.createTarget", url="about:blank", browserContextId=context)["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        page = Page(self, session)
        for each in ("Page.enable", "Runtime.enable", "Network.enable", "Log.enable"):
            page.call(each)
        page.look(width, height, dark=dark)
        if address != "about:blank":
            page.go(address)
        return page

    def call(self, method: str, session: str = "", **parameters: Any) -> dict[str, Any]:
        """Send a DevTools command and return its result. Events received in the meantime are appended to `events`."""
        number = next(self._numbers)
        message = {"id": number, "method": method, "params": parameters, **({"sessionId": session} if session else {})}
        os.write(self._write, json.dumps(message).encode() + b"\0")
        while True:
            found = self._next()
            if found.get("id") == number:
                assert "error" not in found, (method, found["error"])
                result: dict[str, Any] = found["result"]
                return result
            self.events.append(found)

    def wait_for(self, event: str, session: str) -> dict[str, Any]:
        """Wait for the next DevTools event with the given name and return it."""
        until = time.monotonic() + SECONDS
        while time.monotonic() < until:
            for found in self.events:
                if found.get("method") == event and found.get("sessionId", "") == session:
                    self.events.remove(found)
                    return found
            self.events.append(self._next())
        raise TimeoutError(event)

    def _next(self) -> dict[str, Any]:
        while b"\0" not in self._buffer:
            if not select.select([self._read], [], [], SECONDS)[0]:
                raise TimeoutError(f"the browser has sent nothing for {SECONDS:.0f} seconds")
            data = os.read(self._read, 1 << 20)
            if not data:
                raise EOFError("the browser has ended")
            self._buffer += data
        message, _, self._buffer = self._buffer.partition(b"\0")
        found: dict[str, Any] = json.loads(message)
        return found

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._process.terminate()
        self._process.wait(SECONDS)
        os.close(self._write)
        os.close(self._read)
        shutil.rmtree(self._profile, ignore_errors=True)


class Page:
    """A browser window."""

    def __init__(self, browser: Browser, session: str) -> None:
        self._browser, self._session = browser, session

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Send a DevTools command to this window and return its result."""
        return self._browser.call(method, self._session, **parameters)

    def look(self, width: int, height: int = 900, *, dark: bool = False, scripts: bool = True) -> None:
        """Set the viewport size, the colour scheme and whether JavaScript is enabled."""
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 500
        )
        # Disable animations so that colours are not sampled during a transition.
        still = {"name": "prefers-reduced-motion", "value": "reduce"}
        value = "dark" if dark else "light"
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": value}, still])
        self.call("Emulation.setScriptExecutionDisabled", value=not scripts)

    def go(self, address: str) -> None:
        """Navigate to `address` and wait for the page to load, including any automatic refreshes."""
        self._browser.events.clear()
        self.call("Page.navigate", url=address)
        self._loaded()

    def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression in the page and return its value."""
        found = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def click(self, text: str) -> None:
        """Click the first visible link or button whose label starts with `text`, and wait for the next page to load."""
        self._press_on(text)
        self._loaded()

    def _press_on(self, text: str) -> None:
        place = self.evaluate(
            f"""(() => {{ const found = [...document.querySelectorAll('a, button, summary')].find(
            each => each.textContent.trim().startsWith({json.dumps(text)}) && each.getClientRects().length);
            if (!found) return null; found.scrollIntoView({{block: 'center'}}); const box = found.getClientRects()[0];
            return [box.x + box.width / 2, box.y + box.height / 2]; }})()"""
        )
        assert place is not None, f"no link {text!r} on {self.evaluate('location.href')}"
        self._browser.events.clear()
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, x=place[0], y=place[1], button="left", clickCount=1)

    def enter(self) -> None:
        """Press Enter and wait for the next page to load."""
        self._browser.events.clear()
        self.press("Enter")
        self._loaded()

    def press(self, key: str, *, loads: bool = False) -> None:
        """Press Tab, Enter, or the left or right arrow key. If `loads` is set, wait for the next page to load."""
        codes = {"Tab": 9, "Enter": 13, "ArrowLeft": 37, "ArrowRight": 39}
        text = {"text": "\r"} if key == "Enter" else {}
        if loads:
            self._browser.events.clear()
        for kind in ("keyDown", "keyUp"):
            self.call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=codes[key], **text)
        if loads:
            self._loaded()

    def drag(self, selector: str, begin: float, end: float) -> None:
        """Drag horizontally within an element from `begin` to `end`, given as fractions of its width, and wait for the
        next page to load.
        """
        box = f"(({{x, y, width, height}}) => [x, y, width, height])(document.querySelector('{selector}').getBoundingClientRect())"
        x, y, width, height = self.evaluate(box)
        room = 14  # Half the width of a slider's handle, which always stays inside the element.
        places = [x + room + (width - 2 * room) * share for share in (begin, end)]
        self._browser.events.clear()
        for kind, place in zip(
            ("mousePressed", "mouseMoved", "mouseReleased"), (places[0], *places[1:], places[1]), strict=True
        ):
            self.call(
                "Input.dispatchMouseEvent", type=kind, x=place, y=y + height / 2, button="left", buttons=1, clickCount=1
            )
        self._loaded()

    def download(self, text: str, directory: Path) -> str:
        """Click the download link whose label starts with `text`. The browser saves the file in `directory`, and its
        contents are returned.
        """
        context = self.call("Target.getTargetInfo")["targetInfo"]["browserContextId"]
        self._browser.call(
            "Browser.setDownloadBehavior", behavior="allowAndName", downloadPath=str(directory), browserContextId=context,
            eventsEnabled=True,
        )  # fmt: skip
        self._press_on(text)
        while (found := self._browser.wait_for("Browser.downloadProgress", "")["params"])["state"] == "inProgress":
            pass
        assert found["state"] == "completed"
        return (directory / str(found["guid"])).read_text()

    @property
    def text(self) -> str:
        """The visible text of the page."""
        return str(self.evaluate("document.body.innerText"))

    def picture(self, path: Path, *, whole: bool = False) -> None:
        """Save a screenshot of the viewport, or of the entire page if `whole` is set."""
        found = self.call("Page.captureScreenshot", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(found["data"]))

    def complaints(self) -> list[str]:
        """Return the messages that the browser has logged since the last navigation, such as errors and Content
        Security Policy violations.
        """
        self.evaluate("1")
        return [
            each["params"]["entry"]["text"] for each in self._browser.events if each.get("method") == "Log.entryAdded"
        ]

    def requests(self) -> list[str]:
        """Return the URLs requested since the last navigation."""
        return [
            each["params"]["request"]["url"]
            for each in self._browser.events
            if each.get("method") == "Network.requestWillBeSent"
        ]

    def _loaded(self) -> None:
        """Wait until the final page has loaded. Pages with an automatic refresh reload immediately, so the next page
        may already be loading.
        """
        while True:
            kept = list(self._browser.events)
            self._browser.wait_for("Page.loadEventFired", self._session)
            self._browser.events[:0] = [each for each in kept if each not in self._browser.events]
            try:
                found = self.evaluate("[!!document.querySelector('meta[http-equiv=refresh]'), document.readyState]")
            except AssertionError:  # The page was replaced while the expression was being evaluated.
                continue
            if found == [False, "complete"]:
                return
