"""`backstay demo` tells its story, leads a browser to the deleted namespace, and leaves nothing behind."""

import html
import json
import os
import pty
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.lab.demo import STORY, TO_TRY, command_of, sample_cluster
from tests.support.console.console_pages import text_of
from tests.support.console.console_server import browser_like
from tests.support.harness import peers

DEMO = [sys.executable, "-m", "backstay", "demo"]


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """A user whose variables would mislead every command."""
    return {
        "PATH": os.defpath,
        "NO_COLOR": "1",
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        "BACKSTAY_CONFIG": str(tmp_path / "missing.toml"),
        "KUBECONFIG": str(tmp_path / "missing.yaml"),
        "ETCDCTL_ENDPOINTS": f"unix://{tmp_path}/missing",
        "ETCD_NAME": "another",
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path),
    }


def test_in_a_terminal_the_link_leads_to_the_deleted_namespace(tmp_path: Path, environment: dict[str, str]) -> None:
    """It takes some seconds, but no other test restores a namespace from several backups with companions."""
    ours, theirs = pty.openpty()
    with (
        open(ours) as screen,
        subprocess.Popen(DEMO, stdin=theirs, stdout=theirs, stderr=theirs, env=environment) as demo,
    ):
        os.close(theirs)
        try:
            seen = ""
            while "Ctrl-C" not in seen:
                seen += screen.readline()
                assert "code: " not in seen, seen
            assert "WARNING" not in seen and seen.count("DELETED") == 1
            assert re.search(r"new-key +Opaque", seen) and "OK: " in seen.partition("Restored and verified")[2]
            assert not re.search("[0-9a-f]{16}", seen.partition("In another terminal")[0])
            assert "Restored and verified" in seen
            (link,) = re.findall(r"http://\w+\.localhost\S+", seen)
            browser = browser_like()
            while True:  # a slow page first asks the browser to come again
                with browser.open(link) as answer:
                    page, link = answer.read().decode(), answer.url
                if 'http-equiv="refresh"' not in page:
                    break
            assert "Namespace production was deleted" in page
            assert "This occurred between" not in page, "etcd's history has the exact time"
            assert "INCOMPLETE" not in seen
            is_embedded = shutil.which("etcd", path=os.defpath) is None
            assert ("to backstay's embedded server and verified" in " ".join(seen.split())) == is_embedded
            overview = text_of(browser.open(link.partition("/changes")[0]).read().decode())
            assert "extra backup" not in overview and overview.count("The latest backup") <= 1
            assert "--page" not in page, "the commands on the page have no such option"
            (directory,) = re.findall(r"change\s+to\s+(\S+)", seen)
            text = text_of(page)
            (restored,) = re.findall(r"Restored and verified (\d+) objects", seen)
            assert (
                f"namespace production ({restored} objects)" in seen
                and f"{restored} objects in dependency order:" in text
            )
            back = html.unescape(re.sub(r"<[^>]*>", "", page.partition('class="command">')[2].partition("</code>")[0]))
            for line in (*TO_TRY, back):
                subprocess.run(
                    command_of(line.removeprefix("sudo ")),
                    cwd=directory,
                    env={"HOME": directory},
                    capture_output=True,
                    check=True,
                )
        finally:
            demo.send_signal(signal.SIGTERM)
    assert demo.returncode == 0
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("output", ["table", "json"])
def test_without_a_terminal_it_ends_by_itself(tmp_path: Path, environment: dict[str, str], output: str) -> None:
    done = subprocess.run([*DEMO, "-q", "-o", output], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert len(done.stdout.splitlines()) <= 70
    assert "Restored and verified" in done.stdout
    if output == "json":
        assert [step["command"] for step in json.loads(done.stdout)] == [
            line for chapter in STORY for line in chapter.lines
        ]
    assert list(tmp_path.iterdir()) == []


def test_with_an_etcd_on_the_path_the_drill_starts_it(tmp_path: Path, environment: dict[str, str]) -> None:
    environment["PATH"] = str(peers.newest().etcd.parent)
    done = subprocess.run([*DEMO, "-q"], env=environment, capture_output=True, text=True, check=True)
    verdict = " ".join(done.stdout.partition("$ backstay drill\n")[2].partition("\n\n")[0].split())
    assert verdict.startswith("Drill passed: restored") and "to a temporary etcd" in verdict, done.stdout
    assert list(tmp_path.iterdir()) == []


def test_a_change_just_before_the_compaction_leaves_no_gap_in_the_archive() -> None:
    """The sample cluster has leases of 15 seconds. The speed of the machine decides in which chapter their keys go."""
    with sample_cluster() as cluster:
        for chapter in STORY:
            if chapter.is_after_compaction:
                cluster.run("kubectl create secret generic late -n default --from-literal=key=1")
            outputs = [cluster.run(line) for line in cluster.play(chapter)]
    assert "Changes were last archived" in outputs[-1].splitlines()[0], outputs[-1]
