"""The README shows the same steps as `backstay` and `backstay --help`, and they work as typed."""

import io
import os
import re
import textwrap
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.blobs.interface import Content
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.cli.commands.console import command as console_command
from backstay.cli.overview import STEPS
from backstay.console.site import Site
from backstay.runtime.clock import SystemClock
from tests.docs.guide_runner import Call
from tests.docs.guide_scenes import scene
from tests.docs.readme_scenes import control_plane
from tests.support.commands.terminal import pseudo_terminals_here
from tests.support.console.console_pages import follow
from tests.support.console.console_server import served
from tests.support.kubernetes.small_api_server import small_api_server

README = (Path(__file__).parents[2] / "README.md").read_text()
BLOCK = README.partition("```sh\n")[2].partition("```")[0]
COMMANDS = re.findall(r"^sudo backstay .*", BLOCK, re.MULTILINE)
ELSEWHERE = ("console", "kube shell", "kube restore", "doctor", "recover")
"""These need a browser, a terminal, an API server or a kubelet. Other tests run them; here they are
only parsed, by `test_guides.py`."""
SET_UP = ("config init", "deploy systemd")
PAGES = ("", "/backup", "/objects", "/objects?q=web", "/object/pods/shop/web-1", "/keys", "/size")


def as_root(root: Path) -> dict[str, str]:
    return {"BACKSTAY_HOST_ROOT": str(root), "PATH": os.environ["PATH"]}


def arguments(line: str, root: Path) -> list[str]:
    """A program takes the place of the web hook."""
    receiver = root / "tell"
    receiver.write_text(f"#!/bin/sh\n/bin/cat >>{root}/alerts\n")
    receiver.chmod(0o755)
    words = Call(line.replace("https://ntfy.sh/YOUR-TOPIC", "receiver"), ()).arguments(root)
    return [str(receiver) if word == "receiver" else word for word in words]


def test_the_steps_are_those_of_the_help_and_the_demo_is_on_the_first_screen() -> None:
    assert re.findall(r"^# \d\. ([\w ]+)", BLOCK, re.MULTILINE) == list(STEPS)
    paths = [example.path for examples in STEPS.values() for example in examples if example.path != "demo"]
    assert all(line.startswith(f"sudo backstay {path} ") for line, path in zip(COMMANDS, paths, strict=True))
    first_screen = README.partition("\n## ")[0]
    assert len(first_screen.splitlines()) <= 24
    assert ".png)" in first_screen and "backstay demo" in first_screen


def test_the_steps_work_as_typed_on_the_first_day(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    root = tmp_path / "host"
    with scene("first-hour", root):
        environment = as_root(root)
        for line in COMMANDS:
            if line.removeprefix("sudo backstay ").startswith(ELSEWHERE):
                continue
            assert run(arguments(line, root), environment) == 0, f"{line}\n{capsys.readouterr()}"
    assert sorted(file.name for file in (root / "srv").glob("[!.]*")) == ["backup.db", "saved.db"], "no key is here"
    assert "This is a test" in (root / "alerts").read_text()


class Host:
    """The host of the README, on which days pass. Its clock also dates the files of the repositories."""

    def __init__(self, root: Path, capsys: pytest.CaptureFixture[str], patch: pytest.MonkeyPatch) -> None:
        self._root, self._capsys, self.days = root, capsys, timedelta(0)
        self.environment = as_root(root) | {"NO_COLOR": "1"}
        put = LocalStore.put

        def put_today(store: LocalStore, name: str, content: Content, *, create_only: bool = True) -> int:
            size = put(store, name, content, create_only=create_only)
            os.utime(Path(store.location, name), (SystemClock().now().timestamp(),) * 2)
            return size

        patch.setattr(SystemClock, "now", lambda _: datetime.now(UTC) + self.days)
        patch.setattr(LocalStore, "put", put_today)

    def type(self, command: str, *more: str, answer: str = "") -> int:
        """Run the README's line that begins with `command`, or else `command` itself, on a terminal. It prints `said`."""
        line = next((line for line in COMMANDS if line.startswith(f"sudo backstay {command}")), f"backstay {command}")
        with mock.patch("sys.stdin", io.StringIO(answer)), pseudo_terminals_here():
            status = run([*arguments(line, self._root), *more], self.environment)
        self.said = "".join(self._capsys.readouterr())
        return status


def test_on_day_30_only_an_older_backup_asks_for_the_key(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It takes some seconds, because only real nights show what retention and the daily keys leave behind."""
    root, safe, pages = tmp_path / "host", tmp_path / "safe", list[str]()

    async def browse(site: Site, *_: object, **__: object) -> None:
        with served(site) as console:
            pages.extend(follow(console, f"/{name}{page}") for name in site.datasets for page in PAGES)
            pages.extend(
                console.get(console.get(f"/{name}/changes").headers["Location"]).body for name in site.datasets
            )

    monkeypatch.setattr(console_command, "_serve", browse)
    with control_plane(root, monkeypatch) as etcd, etcd.client() as client:
        host = Host(root, capsys, monkeypatch)
        assert [host.type(command) for command in SET_UP] == [0, 0], host.said
        safe.mkdir()
        for secret in [*root.glob("etc/backstay/*.key"), *root.glob("etc/backstay/recovery-*")]:
            secret.rename(safe / secret.name)
        with monkeypatch.context() as nights:
            nights.setitem(host.environment, "PATH", "")  # without etcd, the nightly test restores only to a file
            nights.setenv("PATH", "")
            for night in range(30):
                host.days += timedelta(days=1)
                client.kv.compact(client.kv.put(b"night", b"%d" % night).header.revision)
                assert host.type("run --once") == 0, host.said

        typed = list(SET_UP)

        def step(command: str, *more: str, answer: str = "") -> int:
            typed.append(command)
            return host.type(command, *more, answer=answer)

        for command in ("snapshot save", "drill", "status", "console", "kube get", "kube top"):
            assert step(command) == 0, host.said
        assert step("kube shell", "--", "/bin/true") == 0, host.said
        assert "backstay recover --from near --at" in pages[PAGES.index("/backup")]
        assert "start the console with --identity" in pages[-1], "what changed since the night before"
        assert "Next step" not in pages[-1], "the page is an answer, and not an error"

        shop = [item.key for item in client.kv.range(b"/", range_end=b"0").items if b"/shop" in item.key]
        for key in shop:
            client.kv.delete_range(key)
        with small_api_server(etcd.endpoint, root / "etc/kubernetes/admin.conf"):
            assert step("kube restore", answer="y\n") == 0, host.said
        assert shop and all(client.kv.range(key).items for key in shop)

        assert step("restore") == 0, host.said
        (root / "srv/saved.db").unlink()
        assert (
            host.type("restore", "--at", "yesterday") == errors.KeyUnavailable.kind.exit_status
            and "operator.key" in host.said
        )
        assert re.search(r"Error: the backup from \d+ \w+ .* requires a private\s+key", host.said)
        assert host.type("restore", "--at", "yesterday", "--identity", str(safe / "operator.key")) == 0, host.said

        etcd.stop()
        step("doctor")
        assert "backstay recover" in host.said and "--identity" not in host.said
        step("recover", answer="n\n")  # this host has no kubelet to start etcd
        assert "[y/N]" in host.said and "--identity" not in host.said
    assert len(typed) == len(COMMANDS), "a new command of the README needs its step"


def test_the_readme_shows_real_lines_of_the_demo() -> None:
    shown = textwrap.dedent(README[README.index("    $ backstay status") :].partition("\n\n")[0])
    screens = (Path(__file__).parent / "screens/demo.txt").read_text().split("\n\n")
    assert any(re.fullmatch(".+".join(map(re.escape, screen.split("#"))), shown) for screen in screens)
