"""The alert rules and the queries of the board, run by Prometheus' own promtool: silence is an alarm, and health is none."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay.backups.agent.metrics import METRICS
from tests.support.harness import peers

REFERENCE = Path(__file__).parents[4] / "docs" / "reference"
RULES = REFERENCE / "prometheus-rules.yaml"
LAST_MINUTE = 600


def series(minutes: int) -> list[dict[str, str]]:
    """What an agent of tier production says every minute for `minutes`; then its host is gone with its exporter."""
    gone = f" _x{LAST_MINUTE - minutes}" if minutes < LAST_MINUTE else ""
    said = {
        'promised_rpo_seconds{cluster="prod"}': "3600",
        'last_success_timestamp_seconds{cluster="prod",copy="near"}': "0+60",
        'next_run_timestamp_seconds{cluster="prod"}': "900+60",
        'last_run_timestamp_seconds{cluster="prod",role="agent"}': "0+60",
        'source_up{cluster="prod"}': "1",
    }
    return [{"series": f"backstay_{name}", "values": f"{value}x{minutes}{gone}"} for name, value in said.items()]


def rules_without_words(directory: Path) -> Path:
    """The rules as they are but for their annotations, which promtool would compare too."""
    rules = yaml.safe_load(RULES.read_text())
    for rule in (rule for group in rules["groups"] for rule in group["rules"]):
        rule.pop("annotations", None)
    path = directory / "rules.yaml"
    path.write_text(yaml.safe_dump(rules))
    return path


def after_five_hours(given: list[dict[str, str]], alerts: dict[str, list[dict[str, str]]]) -> dict[str, Any]:
    """One of promtool's tests: exactly these alerts, by the labels they have."""
    return {
        "interval": "1m",
        "input_series": given,
        "alert_rule_test": [
            {"eval_time": "5h", "alertname": name, "exp_alerts": [{"exp_labels": labels} for labels in each]}
            for name, each in alerts.items()
        ],
    }


@pytest.mark.slow
def test_a_vanished_host_raises_an_alert_and_a_healthy_host_does_not(tmp_path: Path) -> None:
    critical = {"cluster": "prod", "severity": "critical"}
    gone: dict[str, list[dict[str, str]]] = {
        "BackstayRPOBreached": [critical],
        "BackstayNotRunning": [critical],
        "BackstayNothingSaved": [],
        "BackstayHostSilent": [{"cluster": "prod", "role": "agent", "severity": "warning"}],
    }
    tests = [
        after_five_hours(series(20), gone),
        after_five_hours(series(LAST_MINUTE), {name: [] for name in (*gone, "BackstaySilent")}),
        after_five_hours([], {"BackstaySilent": [{"severity": "critical"}]}),
    ]
    written = {"rule_files": [str(rules_without_words(tmp_path))], "evaluation_interval": "1m", "tests": tests}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump(written))
    command = [peers.tool("promtool").program, "test", "rules", tmp_path / "test.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_board_asks_for_metrics_that_exist_in_queries_that_prometheus_reads(tmp_path: Path) -> None:
    board = json.loads((REFERENCE / "grafana-dashboard.json").read_text())
    queries = [target["expr"] for panel in board["panels"] for target in panel["targets"]]
    known = {metric.name for metric in METRICS}
    assert {name for query in queries for name in re.findall(r"backstay_\w+", query)} <= known
    rules = [{"record": f"panel:{number}", "expr": query} for number, query in enumerate(queries)]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "board", "rules": rules}]}))
    command = [peers.tool("promtool").program, "check", "rules", tmp_path / "rules.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def deadline_series(role: str, instance: str, deadlines: list[int]) -> dict[str, str]:
    """Return the series of one exporter. `deadlines` has the published deadline for each sample, in minutes."""
    labels = f'cluster="prod",role="{role}",instance="{instance}"'
    values = " ".join(str(60 * minute) for minute in deadlines)
    return {"series": f"backstay_report_deadline_timestamp_seconds{{{labels}}}", "values": values}


def healthy_week(step: int) -> list[dict[str, str]]:
    """Return a week of a CronJob that changes its node daily and backs up for three hours a night, and of hourly maintenance."""
    day, minutes = 24 * 60, range(0, 7 * 24 * 60 + step, step)
    nodes = [[0], [0], [0]]
    for minute in minutes[1:]:
        start_of_day = minute - minute % day
        deadline = start_of_day + 4 * 60 + 5 if minute % day < 3 * 60 else minute + 5
        for number, node in enumerate(nodes):
            node.append(deadline if number == minute // day % len(nodes) else node[-1])
    maintenance = [minute - minute % 60 + 60 for minute in minutes]
    return [
        *(deadline_series("agent", f"cp{number}", node) for number, node in enumerate(nodes)),
        deadline_series("maintainer", "vault", maintenance),
    ]


@pytest.mark.extended
@pytest.mark.slow
def test_a_dead_timer_fires_ten_minutes_after_its_deadline_and_a_healthy_week_is_quiet(tmp_path: Path) -> None:
    fired = {"exp_labels": {"cluster": "prod", "role": "agent", "severity": "critical"}}
    stale_file = deadline_series("agent", "cp1", [min(minute, 18) + 2 for minute in range(60)])
    dead = {
        "interval": "1m",
        "input_series": [stale_file, deadline_series("maintainer", "vault", [60] * 60)],
        "alert_rule_test": [
            {"eval_time": "30m", "alertname": "BackstayTimerDead", "exp_alerts": []},
            {"eval_time": "45m", "alertname": "BackstayTimerDead", "exp_alerts": [fired]},
        ],
    }
    steady = {
        'promised_rpo_seconds{cluster="prod"}': "90000x2016",
        'last_success_timestamp_seconds{cluster="prod",copy="near"}': " ".join(
            f"{day * 86400}x287" for day in range(8)
        ),
        'last_run_timestamp_seconds{cluster="prod",role="agent"}': "0+300x2016",
    }
    healthy = {
        "interval": "5m",
        "input_series": [
            *healthy_week(5),
            *({"series": f"backstay_{name}", "values": one} for name, one in steady.items()),
        ],
        "promql_expr_test": [
            {"expr": 'count_over_time(ALERTS{alertstate="firing"}[7d])', "eval_time": "7d", "exp_samples": []}
        ],
    }
    written = {
        "rule_files": [str(rules_without_words(tmp_path))],
        "evaluation_interval": "15m",
        "tests": [dead, healthy],
    }
    (tmp_path / "test.yaml").write_text(yaml.safe_dump(written))
    command = [peers.tool("promtool").program, "test", "rules", tmp_path / "test.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
