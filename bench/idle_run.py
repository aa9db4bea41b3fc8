"""What the look for deleted namespaces costs a run with nothing due: `python -m bench.idle_run [--beside COMMIT]`."""

import argparse
import contextlib
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median

from backstay.etcd import Client, ConnectionOptions
from bench import commits, measure, surroundings
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_cluster import made

NAMESPACES = 5000
DEFINITIONS = 500
DEFINITION_BYTES = 50_000
PROGRAM = (sys.executable, "-P", "-m", "backstay")


class Host:
    """README's set-up of one program, after its first backup."""

    def __init__(self, directory: Path, endpoint: str, *, commit: str = "", setting: str = "") -> None:
        directory.mkdir()
        self.program: tuple[str, ...] = PROGRAM
        config = directory / "backstay.toml"
        self.environment = {
            "BACKSTAY_STATE_DIR": str(directory / "state"),
            "BACKSTAY_HOST_ROOT": str(directory),
            "TZ": "UTC",
        }
        if commit:
            self.environment["PYTHONPATH"] = str(commits.install(commit))
        night = f"{datetime.now(UTC) + timedelta(hours=12):%H}:00"
        with contextlib.chdir(directory):
            measure.run(
                [*PROGRAM, "config", "init", "--endpoints", endpoint, "--to", "near", "--schedule", night],
                self.environment,
            )
        config.write_text(f"{config.read_text()}\n{setting}\n")
        self.environment["BACKSTAY_CONFIG"] = str(config)
        self.run()

    def run(self) -> float:
        """The processor seconds of one start of the timer."""
        return self.measure("run", "--once").processor_seconds

    def measure(self, *words: str) -> measure.Measurement:
        """Run a command on this host."""
        return measure.run([*self.program, *words], self.environment)


def main(arguments: list[str]) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.idle_run", description=__doc__)
    parser.add_argument("--runs", type=int, default=9, help="the table gives medians")
    parser.add_argument(
        "--beside", metavar="COMMIT", help="compare with this commit or checkout, not with the setting off"
    )
    chosen = parser.parse_args(arguments)
    with (
        tempfile.TemporaryDirectory() as directory,
        EtcdProcess(peers.newest(), Path(directory, "etcd")) as etcd,
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
    ):
        cluster = Namespaces(client, lambda: datetime.now(UTC))
        for number in range(NAMESPACES):
            cluster.create(f"team-{number}", 0)
        for number in range(DEFINITIONS):
            cluster.put(
                made("CustomResourceDefinition", f"kind{number}.example.com", spec={"text": "x" * DEFINITION_BYTES})
            )
        own = Host(Path(directory, "own"), etcd.endpoint)
        if chosen.beside:
            other = Host(Path(directory, "other"), etcd.endpoint, commit=chosen.beside)
        else:
            other = Host(Path(directory, "other"), etcd.endpoint, setting="notice_deletions = false")
        print("| since the last run | CPU s | without the look | ratio |\n|---|---:|---:|---:|")
        for case, created in (("no change", 0), ("10 new namespaces", 10)):
            pairs = []
            for run in range(chosen.runs):
                for number in range(created):
                    cluster.create(f"new-{run}-{number}", 0)
                pairs.append((own.run(), other.run()))
            seconds, without = map(median, zip(*pairs, strict=True))
            print(f"| {case} | {seconds:.2f} | {without:.2f} | {seconds / without:.2f} |")
    print(
        f"\n{NAMESPACES} namespaces, {DEFINITIONS} definitions; medians of {chosen.runs} runs; {surroundings.load()}."
    )


if __name__ == "__main__":
    main(sys.argv[1:])
