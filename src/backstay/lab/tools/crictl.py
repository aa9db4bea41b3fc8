"""Simulated crictl for the lab's containers. Supports ps [-a] [--name NAME] [-q], logs [--tail N] ID and inspect ID."""

import json
import sys
import time
from dataclasses import asdict
from pathlib import Path

from backstay.kube.printers.ages import duration_text
from backstay.lab.cluster.kubelet import RUNNING, Container
from backstay.lab.cluster.scene import read_containers
from backstay.lab.state.directories import LabDirectory
from backstay.lab.tools import here


def main(arguments: list[str]) -> int:
    """Run the simulated crictl command and return its exit status."""
    words = [argument for argument in arguments if not argument.startswith("-")]
    scene = here.scene()
    containers = [
        container for host in scene.settings.hosts for container in read_containers(_behind(scene.place, host))
    ]
    if words[:1] == ["ps"]:
        return _ps(containers, arguments)
    if words[:1] in (["logs"], ["inspect"]) and len(words) > 1:
        found = next(
            (container for container in containers if container.id.startswith(words[-1]) or container.pod == words[-1]),
            None,
        )
        if found is None:
            sys.stderr.write(f'E: rpc error: code = NotFound desc = could not find container "{words[-1]}"\n')
            return 1
        if words[0] == "inspect":
            sys.stdout.write(json.dumps(asdict(found), indent=2) + "\n")
            return 0
        return _logs(found, arguments)
    sys.stdout.write(f"{__doc__}\n")
    return 0 if not words else 1


def _behind(lab_dir: LabDirectory, host: str) -> Path:
    return lab_dir.behind / host


def _ps(containers: list[Container], arguments: list[str]) -> int:
    name = next((arguments[at + 1] for at, argument in enumerate(arguments[:-1]) if argument == "--name"), "")
    name = name or next((argument[7:] for argument in arguments if argument.startswith("--name=")), "")
    is_all = any(argument in ("-a", "--all", "-aq", "-qa") for argument in arguments)
    shown = [container for container in containers if (is_all or container.state == RUNNING) and name in container.pod]
    if any(argument in ("-q", "--quiet", "-aq", "-qa") for argument in arguments):
        sys.stdout.write("".join(f"{container.id}\n" for container in shown))
        return 0
    rows = [("CONTAINER", "CREATED", "STATE", "NAME", "ATTEMPT", "POD")]
    rows += [
        (
            container.id,
            f"{duration_text(time.time() - container.created)} ago",
            container.state,
            container.pod,
            str(container.attempt),
            container.manifest,
        )
        for container in shown
    ]
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    for row in rows:
        sys.stdout.write("   ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() + "\n")
    return 0


def _logs(container: Container, arguments: list[str]) -> int:
    tail = next((arguments[at + 1] for at, argument in enumerate(arguments[:-1]) if argument in ("--tail", "-n")), "")
    tail = tail or next((argument[7:] for argument in arguments if argument.startswith("--tail=")), "")
    with Path(container.log).open("rb") as file:
        file.seek(container.log_begins)
        lines = file.read().decode(errors="replace").splitlines()
    for line in lines[-int(tail) :] if tail.isdigit() and int(tail) else lines:
        sys.stdout.write(f"{line}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
