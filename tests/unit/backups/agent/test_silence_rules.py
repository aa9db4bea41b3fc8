"""The shipped Prometheus rules during a silence, evaluated by promtool."""

import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from backstay.backups.agent.deferred_alerts import CONSEQUENCES, UNAVAILABILITY
from tests.support.harness import peers

RULES = Path(__file__).parents[4] / "docs/reference/prometheus-rules.yaml"
END = 240


def series(name: str, value: object, first: int = 0, last: int = END, labels: str = "") -> dict[str, str]:
    """Return a series that exists from minute `first` to minute `last`."""
    labels += "" if "instance" in labels else ',instance="cp1"'
    before = f"_x{first} " if first else ""
    return {"series": f'backstay_{name}{{cluster="prod"{labels}}}', "values": f"{before}{value}x{last - first} stale"}


def silence(begin: int, until: int, last: int = END, host: str = "cp1") -> list[dict[str, str]]:
    labels = f',instance="{host}"'
    return [
        series("silence_set_timestamp_seconds", begin * 60, begin, last, labels),
        series("silence_end_timestamp_seconds", until * 60, begin, last, labels),
    ]


def host_until(last: int, rpo: int = 86400) -> list[dict[str, str]]:
    return [
        series("promised_rpo_seconds", rpo, last=last),
        series("last_success_timestamp_seconds", 0, last=last, labels=',copy="near"'),
        series("last_run_timestamp_seconds", "0+60", last=last, labels=',role="agent"'),
        series("report_deadline_timestamp_seconds", "120+60", last=last, labels=',role="agent"'),
    ]


def outage(first: int) -> list[dict[str, str]]:
    troubles = ("attempt-failed", "endpoint-unreachable", "archive-behind")
    return [
        series("source_up", 0, first),
        series("copy_up", 0, first, labels=',copy="near"'),
        series("etcd_trouble", 1, first, labels=',code="member-unreachable"'),
        *(series("trouble", 1, first, labels=f',copy="near",code="{code}"') for code in troubles),
    ]


def firing(given: list[dict[str, str]], expected: dict[int, set[str]]) -> dict[str, Any]:
    """Return a test that exactly the `expected` alerts fire at each minute."""
    return {
        "interval": "1m",
        "input_series": given,
        "promql_expr_test": [
            {
                "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{minute}m",
                "exp_samples": [{"labels": f'{{alertname="Backstay{name}"}}', "value": 1} for name in names],
            }
            for minute, names in expected.items()
        ],
    }


OF_HOST = {"TimerDead", "HostSilent", "Silent"}
OF_OUTAGE = {"ClusterUnreadable", "CopyDown", "EtcdTrouble", "Trouble", "ArchiveBehind"}
CASES = {
    "a host that is off": firing([*host_until(11), *silence(10, 130, last=11)], {120: set(), 160: OF_HOST}),
    "an outage": firing([*host_until(END), *silence(10, 130), *outage(15)], {120: set(), 160: OF_OUTAGE}),
    "the RPO": firing([*host_until(11, rpo=3600), *silence(10, 130, last=11)], {120: {"RPOBreached"}}),
    "an earlier outage": firing([*host_until(END), *outage(0), *silence(40, 160)], {39: OF_OUTAGE, 120: OF_OUTAGE}),
    "a host that was off before": firing([*host_until(5), *silence(40, 160, host="cp2")], {39: OF_HOST, 120: OF_HOST}),
    "ended on another host": firing(
        [*host_until(11), *silence(10, 200, last=11), *silence(60, 60, host="cp2")], {59: set(), 90: OF_HOST}
    ),
    "a host whose clock is a month ahead": firing(
        [
            *host_until(END),
            series("silence_set_timestamp_seconds", 30 * 86400, 10),
            series("silence_end_timestamp_seconds", 30 * 86400 + 3600, 10),
            *outage(15),
        ],
        {120: OF_OUTAGE},
    ),
    "other problems": firing(
        [
            *host_until(END),
            *silence(10, 130),
            series("etcd_trouble", 1, 15, labels=',code="disk-full"'),
            series("source_up", 1),
            series("copy_up", 0, 15, labels=',copy="near"'),
            series("trouble", 1, 15, labels=',copy="near",code="attempt-failed"'),
            series("trouble", 1, 15, labels=',copy="near",code="archive-behind"'),
        ],
        {120: {"EtcdTrouble", "CopyDown", "Trouble", "ArchiveBehind"}},
    ),
}


@pytest.mark.slow
def test_a_silence_defers_only_new_availability_alerts(tmp_path: Path) -> None:
    tests = [{"name": name, **case} for name, case in CASES.items()]
    file = tmp_path / "test.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": tests}))
    command = [peers.tool("promtool").program, "test", "rules", file]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_rules_defer_the_same_codes_as_the_alerts_of_a_run() -> None:
    lists = [set(codes.split("|")) for codes in re.findall(r'code=~"(.*?)"', RULES.read_text())]
    assert UNAVAILABILITY in lists
    assert UNAVAILABILITY | {"attempt-failed", "trouble-open"} in lists
    assert CONSEQUENCES in lists
