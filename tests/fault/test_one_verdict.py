"""Every trouble by every output: `status` in its forms, `doctor`, the console, `report`, the shipped rules, and the alerts."""

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay.cli.commands.console.site import made_site
from backstay.cli.output.reporter import Reporting
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.troubled_host import SUBJECTS, Fault, Host, mistake_in_the_configuration, troubled_host
from tests.support.console.console_pages import text_of
from tests.support.console.console_server import served
from tests.support.harness import peers

MINUTES = 65
"""Longer than any rule waits."""


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> Iterator[Host]:
    with troubled_host(tmp_path, monkeypatch, capsys, etcd) as host:
        yield host


def troubles_in(verdict: Any) -> set[str]:
    return {finding["code"] for finding in verdict["findings"] if finding["severity"] != "note"}


def ask(host: Host, *words: object) -> tuple[int, Any]:
    status, printed = host.run(*words, "-o", "json", "--quiet")
    return status, json.JSONDecoder().raw_decode(printed)[0]


def console_page(host: Host) -> str:
    access = replace(Access.from_arguments((), host.shell), config="backstay.toml")
    sources = Sources(resolve({}, {}), access, cache=NO_CACHE)
    with served(made_site("", sources, Settings(), Reporting(quiet=True)), host.shell) as console:
        return console.get("/etcd").body


def _letters(text: str) -> str:
    """Without numbers and durations, which change with the second: `22 min` becomes `22 min 1 s`."""
    return re.sub(r"\d (?:days|h|min|s)\b|[^a-z]", "", text)


def assert_rules_fire(host: Host, codes: set[str]) -> None:
    """Prometheus gets the present metrics for an hour, in which they do not age."""
    now = SystemClock().now().timestamp()
    lines = (host.root / "metrics/backstay-etcd.prom").read_text()
    series = [
        {
            "series": name,
            "values": f"{float(value) - now:.0f}+60x{MINUTES}" if "_timestamp_" in name else f"{value}x{MINUTES}",
        }
        for name, value in re.findall(r"^(backstay_.*) (\S+)$", lines, re.MULTILINE)
    ]
    queries = {'count(ALERTS{alertstate="firing"})' if codes else "absent(ALERTS)"}
    queries |= {f'ALERTS{{alertstate="firing", code="{code}"}}' for code in codes - {"rpo-breached"}}
    queries |= {'ALERTS{alertname="BackstayRPOBreached"}'} if "rpo-breached" in codes else set()
    checks = [
        {"expr": f"group({query})", "eval_time": f"{MINUTES}m", "exp_samples": [{"labels": "{}", "value": 1}]}
        for query in queries
    ]
    (host.root / "rules.yaml").write_text(host.check("deploy", "rules"))
    test = {
        "rule_files": ["rules.yaml"],
        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": checks}],
    }
    (host.root / "test.yaml").write_text(yaml.safe_dump(test))
    command = [peers.tool("promtool").program, "test", "rules", host.root / "test.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr + lines


def agreed_troubles(host: Host) -> set[str]:
    """The troubles of `status`, after every other output was found to show the same."""
    status, (verdict,) = ask(host, "status")
    codes = troubles_in(verdict)
    assert bool(status) == bool(codes)
    for words in (("status", "far"), ("status", "--config", host.root / "clusters"), ("report",)):
        own_status, (own,) = ask(host, *words)
        assert (own_status, troubles_in(own)) == (status, codes), words
    diagnosis = ask(host, "doctor", "--only", "backups")[1]
    assert troubles_in(diagnosis) == {code.replace("attempt-failed", "backup-failing") for code in codes}
    page = text_of(console_page(host))
    troubles = [found for found in verdict["findings"] if found["severity"] != "note"]
    evidence = [found["evidence"].replace("`", "") for found in troubles if found["code"] != "history-break"]
    assert ("were deleted" in page) == ("history-break" in codes), "a loss is told as an event, without ids"
    assert [text for text in evidence if _letters(text) not in _letters(page)] == []
    assert_rules_fire(host, codes)
    return codes


def run_night(host: Host) -> None:
    for _ in host.night():
        host.run("run", "--once")


@pytest.fixture
def running(host: Host) -> Host:
    """The host after its first backup, with metrics, and with its configuration in a directory of clusters."""
    host.edit("alert = ", f'metrics_dir = "{host.root}/metrics"\nalert = ')
    (host.root / "clusters").mkdir()
    (host.root / "clusters/etcd.toml").symlink_to(host.root / "backstay.toml")
    host.alerts.clear()
    host.check("run", "--once")
    return host


@pytest.mark.extended
def test_all_outputs_are_quiet_while_all_is_well(running: Host) -> None:
    run_night(running)
    assert (agreed_troubles(running), running.subjects()) == (set(), [])


@pytest.mark.extended
@pytest.mark.parametrize(
    "fault",
    [fault for fault in SUBJECTS if fault is not mistake_in_the_configuration],
    ids=lambda fault: fault.__name__,
)
def test_all_outputs_show_the_same_trouble(running: Host, fault: Fault) -> None:
    with fault(running):
        run_night(running)
        assert agreed_troubles(running)
        assert running.subjects() == [SUBJECTS[fault][0]]


@pytest.mark.extended
def test_all_outputs_show_a_loss_of_data(running: Host, etcd: Etcd) -> None:
    with etcd.client() as client:
        for number in range(200):
            client.kv.put(b"/app/%d" % number, b"x")
        run_night(running)
        client.kv.delete_range(b"/app/", range_end=b"/app0")
    run_night(running)
    assert agreed_troubles(running) == {"history-break"}
    assert len(running.subjects()) == 1
    assert [event["kind"] for event in ask(running, "report", "--since", "1d")[1][0]["events"]] == ["break"]


@pytest.mark.extended
def test_all_outputs_show_that_the_runs_have_stopped(running: Host) -> None:
    running.shift += timedelta(days=9)
    assert agreed_troubles(running) == {"rpo-breached"}
