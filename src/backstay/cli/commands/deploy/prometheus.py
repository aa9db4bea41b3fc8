"""`backstay deploy rules` and `deploy dashboard`: print the files for Prometheus and Grafana that come with this release."""

import json
from importlib.resources import files

import click
lazy import yaml

from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format


@own_command(
    examples="""
    backstay deploy rules > /etc/prometheus/backstay-rules.yaml
    """
)
def rules(call: Call) -> None:
    """Print the alerting rules for Prometheus. They fire on the troubles that `backstay status` shows, and if the metrics end.

    Name the file below `rule_files` in prometheus.yml. The metrics come from `metrics_dir` or `push_to` in backstay.toml.
    """
    text = _read("prometheus-rules.yaml")
    if call.output is Format.JSON:
        call.show(yaml.safe_load(text), str)
    else:
        click.echo(text, nl=False)


@own_command(
    examples="""
    backstay deploy dashboard > backstay-dashboard.json
    """
)
def dashboard(call: Call) -> None:
    """Print the dashboard for Grafana. Import it there, or save it where Grafana provisions its dashboards."""
    text = _read("grafana-dashboard.json")
    if call.output is Format.TABLE:
        click.echo(text, nl=False)
    else:
        call.show(json.loads(text), str)


def _read(name: str) -> str:
    return files("backstay.backups.deploy").joinpath("files", name).read_text()
