"""Every Prometheus alert links to its own section of the runbook page."""

import re

import yaml

from tools.release.names import ROOT, RULES, read_names


def test_every_alert_has_a_runbook_url_whose_anchor_exists() -> None:
    groups = yaml.safe_load((ROOT / RULES).read_text("utf-8"))["groups"]
    rules = [rule for group in groups for rule in group["rules"] if "alert" in rule]
    headings = re.findall(r"^## (Backstay\w+)$", (ROOT / "docs/guide/runbooks.md").read_text("utf-8"), re.MULTILINE)
    assert rules
    assert sorted(headings) == sorted(rule["alert"] for rule in rules)
    page = f"{read_names(ROOT).manual}/guide/runbooks/"
    for rule in rules:
        assert rule["annotations"]["runbook_url"] == f"{page}#{rule['alert'].lower()}"
