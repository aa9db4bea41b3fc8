"""Drives Debian's `chromium` over two pipes, with its DevTools protocol: no driver and no library in between.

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
    """A headless browser with a profile of its own. Use it in a `with` block."""

    def __init__(self) -> None:
        self._profile = tempfile.mkdtemp(prefix="backstay-browser-")
        to_browser, self._write = os.pipe()
        self._read, from_browser = os.pipe()
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
                   "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic",
                   "--hide-scrollbars", f"--user-data-dir={self._profile}", "about:blank"]  # fmt: skip
        # The browser reads commands from descriptor 3 and writes answers to 4.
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
        """A new window with no cookies."""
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
        """One command and its answer. Events that arrive meanwhile are kept in `events`."""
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
        """The next event of this name."""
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
    """One window."""

    def __init__(self, browser: Browser, session: str) -> None:
        self._browser, self._session = browser, session

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """One command to this window."""
        return self._browser.call(method, self._session, **parameters)

    def look(self, width: int, height: int = 900, *, dark: bool = False, scripts: bool = True) -> None:
        """Change the size, the colours, and whether scripts run."""
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 500
        )
        still = {"name": "prefers-reduced-motion", "value": "reduce"}  # colours must not be read while they fade
        value = "dark" if dark else "light"
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": value}, still])
        self.call("Emulation.setScriptExecutionDisabled", value=not scripts)

    def go(self, address: str) -> None:
        """Open an address and wait for the page; pages that renew themselves are waited for."""
        self._browser.events.clear()
        self.call("Page.navigate", url=address)
        self._loaded()

    def evaluate(self, expression: str) -> Any:
        """The value of an expression in the page."""
        found = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def click(self, text: str) -> None:
        """Click the first visible link or button with this text, and wait for the next page."""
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
        """Press Enter, and wait for the next page."""
        self._browser.events.clear()
        self.press("Enter")
        self._loaded()

    def press(self, key: str, *, loads: bool = False) -> None:
        """Press Tab, Enter or an arrow key. With `loads`, wait for the next page."""
        codes = {"Tab": 9, "Enter": 13, "ArrowLeft": 37, "ArrowRight": 39}
        text = {"text": "\r"} if key == "Enter" else {}
        if loads:
            self._browser.events.clear()
        for kind in ("keyDown", "keyUp"):
            self.call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=codes[key], **text)
        if loads:
            self._loaded()

    def drag(self, selector: str, begin: float, end: float) -> None:
        """Drag something in an element from one position to another, both from 0 to 1, and wait for the next page."""
        box = f"(({{x, y, width, height}}) => [x, y, width, height])(document.querySelector('{selector}').getBoundingClientRect())"
        x, y, width, height = self.evaluate(box)
        room = 14  # half of the handle of a slider, which never leaves its element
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
        """Click the link with this text, and return the file that the browser saves in `directory`."""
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
        """Everything that a visitor can read on the page."""
        return str(self.evaluate("document.body.innerText"))

    def picture(self, path: Path, *, whole: bool = False) -> None:
        """Save what the window shows."""
        found = self.call("Page.captureScreenshot", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(found["data"]))

    def complaints(self) -> list[str]:
        """Errors and violations of the policy that the browser has logged since the last address was opened."""
        self.evaluate("1")
        return [
            each["params"]["entry"]["text"] for each in self._browser.events if each.get("method") == "Log.entryAdded"
        ]

    def requests(self) -> list[str]:
        """The addresses that were requested since the last address was opened."""
        return [
            each["params"]["request"]["url"]
            for each in self._browser.events
            if each.get("method") == "Network.requestWillBeSent"
        ]

    def _loaded(self) -> None:
        """Wait until the page is complete. A page that renews itself does so at once, so the next page may already be loading."""
        while True:
            kept = list(self._browser.events)
            self._browser.wait_for("Page.loadEventFired", self._session)
            self._browser.events[:0] = [each for each in kept if each not in self._browser.events]
            try:
                found = self.evaluate("[!!document.querySelector('meta[http-equiv=refresh]'), document.readyState]")
            except AssertionError:  # the page was replaced while it was asked
                continue
            if found == [False, "complete"]:
                return
