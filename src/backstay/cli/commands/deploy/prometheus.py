"""`backstay deploy rules` and `deploy dashboard`: print the bundled Prometheus alerting rules and Grafana dashboard."""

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
    """Print the Prometheus alerting rules. They fire on the problems that `backstay status` reports, and when metrics are missing.

    Add the file to `rule_files` in prometheus.yml. To export the metrics, set `metrics_dir` or `push_to` in backstay.toml.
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
    """Print the Grafana dashboard. Import it into Grafana, or save it in Grafana's dashboard provisioning directory."""
    text = _read("grafana-dashboard.json")
    if call.output is Format.TABLE:
        click.echo(text, nl=False)
    else:
        call.show(json.loads(text), str)


def _read(name: str) -> str:
    return files("backstay.backups.deploy").joinpath("files", name).read_text()
