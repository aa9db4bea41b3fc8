"""Simulated systemctl. Supports status, restart, stop and start for the kubelet, which is the only service in a lab."""

import sys

from backstay.lab.cluster.kubelet import REQUEST, STOPPED
from backstay.lab.tools import here
from backstay.runtime import file_status


def main(arguments: list[str]) -> int:
    """Run the simulated systemctl command and return its exit status."""
    words = [argument.removesuffix(".service") for argument in arguments if not argument.startswith("-")]
    if words[-1:] != ["kubelet"]:
        sys.stderr.write(f"Unit {words[-1] if words else ''}.service could not be found. {__doc__}\n")
        return 4
    scene = here.scene()
    if words[0] in ("restart", "stop", "start"):
        (scene.behind / REQUEST).write_text(words[0])
        return 0
    state = "inactive (dead)" if file_status.exists(scene.behind / STOPPED) else "active (running)"
    sys.stdout.write(f"kubelet.service - kubelet (simulated for the lab)\n     Active: {state}\n")
    for container in scene.containers:
        sys.stdout.write(f"     {container.state:<8} {container.pod} ({container.manifest}) {container.problem}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
