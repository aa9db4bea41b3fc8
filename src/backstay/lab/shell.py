"""Configures the lab's shell, which shows a timer in its prompt, puts the lab's commands first on the PATH and limits
access to the learner's real clusters.

The shell does not inherit `KUBECONFIG`, `ETCDCTL_*`, `BACKSTAY_*` or cloud credentials.
"""

import json
import os
import shlex
import shutil
from collections.abc import Mapping
from pathlib import Path

from backstay.cluster.etcd_binary import EtcdProgram, find_etcd
from backstay.lab.cluster.settings import LabSettings
from backstay.lab.definition import Lab
from backstay.lab.isolation import process_marks
from backstay.lab.state.directories import LabDirectory, write_whole
from backstay.runtime.machine import SANDBOX_VARIABLE

FOREIGN = ("KUBE", "ETCD", "BACKSTAY_", "AWS_", "AZURE_", "GOOGLE_", "GCLOUD_", "CLOUDSDK_", "VAULT_", "HELM_", "TALOS")
WRAPPED_PROGRAMS = ("etcd", "etcdctl", "etcdutl", "backstay")
STAND_INS = ("kubectl", "kubeadm", "crictl", "systemctl")
_PKI = "etc/kubernetes/pki"

_PROMPT = """\
# The prompt shows the lab's clock; it starts no program.
lab_prompt() {
  local began seconds
  . "$BACKSTAY_LAB/variables"  # a reset has other ports
  read -r began < "$BACKSTAY_LAB/clock" 2>/dev/null || began=$EPOCHSECONDS
  seconds=$((EPOCHSECONDS - began)); ((seconds < 0)) && seconds=0
  printf -v PS1 '[%s %d:%02d of %d:00] $ ' "$LAB_NAME" $((seconds / 60)) $((seconds % 60)) "$LAB_MINUTES"
  if [ -e "$BACKSTAY_LAB/notice" ]; then cat "$BACKSTAY_LAB/notice"; rm -f "$BACKSTAY_LAB/notice"; fi
  if [ "$LAB_GOAL" != passed ] && ((seconds > LAB_MINUTES * 60)); then
    LAB_GOAL=passed; echo "The target time of $LAB_MINUTES:00 has passed. Take your time."
  fi
}
PROMPT_COMMAND=lab_prompt
ctl() { etcdctl --endpoints "$E" CERTIFICATES "$@"; }
export -f ctl
"""


def write_shell(lab: Lab, lab_dir: LabDirectory, settings: LabSettings) -> None:
    """Write the lab's wrapper scripts and shell startup file. They are regenerated each time the lab starts because its
    ports change.
    """
    programs = lab_dir.behind / "bin"
    programs.mkdir(exist_ok=True)
    python = " ".join(f"{name}={shlex.quote(text)}" for name, text in settings.python.items())
    interpreter = shlex.quote(settings.interpreter)
    for name in WRAPPED_PROGRAMS:
        write_script(programs / name, f'{python} exec {interpreter} -S -P -m backstay.lab.tools.launcher {name} "$@"')
    for name in STAND_INS:
        write_script(programs / name, f'{python} exec {interpreter} -P -m backstay.lab.tools.{name} "$@"')
    write_script(programs / "lab", f'{python} exec {interpreter} -P -m backstay lab "$@"')
    write_script(programs / "sudo", 'while [ "${1#-}" != "$1" ]; do shift; done; exec "$@"')
    certificates = ""
    if lab.scheme == "https":
        certificates = '--cacert "$K/ca.crt" --cert "$K/server.crt" --key "$K/server.key"'
    write_whole(lab_dir.behind / "bashrc", _PROMPT.replace("CERTIFICATES", certificates))
    variables = lab_variables(lab, settings)
    lines = [f"export {name}={shlex.quote(text)}\n" for name, text in variables.items()]
    write_whole(lab_dir.behind / "variables", "".join(lines))
    write_whole(lab_dir.behind / "backstay.toml", "# A lab has no configured clusters.\n")
    write_kubeconfig(lab_dir, settings)


def shell_environment(
    lab: Lab, lab_dir: LabDirectory, settings: LabSettings, environment: Mapping[str, str]
) -> dict[str, str]:
    """Return the environment variables for a lab's shell."""
    kept = {name: text for name, text in environment.items() if not name.startswith(FOREIGN)}
    host = lab_dir.host / settings.hosts[0]
    own = {
        **sandbox_variables(lab_dir, host),
        "PATH": f"{lab_dir.behind / 'bin'}{os.pathsep}{_outer_path(environment)}",
        "HISTFILE": str(lab_dir.behind / "history"),
        "LAB_NAME": lab.name,
        "LAB_MINUTES": str(lab.words.minutes),
    }
    return kept | own | lab_variables(lab, settings)


def sandbox_variables(lab_dir: LabDirectory, host: Path) -> dict[str, str]:
    """Return the environment variables that confine a command to the lab's simulated `host`. They also override any
    backstay.toml in the working directory.
    """
    return {
        process_marks.INSIDE: str(lab_dir.behind),
        SANDBOX_VARIABLE: str(lab_dir.behind),
        "BACKSTAY_HOST_ROOT": str(host),
        "BACKSTAY_CONFIG": str(lab_dir.behind / "backstay.toml"),
        "KUBECONFIG": str(lab_dir.behind / "kubeconfig"),
    }


def lab_variables(lab: Lab, settings: LabSettings) -> dict[str, str]:
    """Return the shorthand environment variables that solutions use: `E` (endpoint), `K` (certificates), `M`
    (manifests) and any lab-specific variables.
    """
    own = {name: text.format_map(settings.ports) for name, text in lab.variables.items()}
    return {"E": settings.endpoint, "K": f"{_PKI}/etcd", "M": "etc/kubernetes/manifests", **own}


def real_etcd(named: Path | None, environment: Mapping[str, str]) -> EtcdProgram | None:
    """Return the real etcd binary for a lab: `named` if given, otherwise the first etcd found that is not a lab's
    wrapper script.

    Returns None if no binary is found or the binary is backstay.
    """
    found = find_etcd(named, _outer_path(environment))
    return found if found is not None and not found.is_backstay else None


def _outer_path(environment: Mapping[str, str]) -> str:
    """Return the PATH without the enclosing lab's directory of wrapper scripts."""
    stand_ins = f"{environment.get(process_marks.INSIDE, '')}/bin"
    folders = environment.get("PATH", os.defpath).split(os.pathsep)
    return os.pathsep.join(folder for folder in folders if folder != stand_ins)


def shell_command(lab_dir: LabDirectory) -> list[str]:
    """Return the command that starts an interactive bash with the lab's prompt, falling back to `sh` if bash is not installed."""
    if bash := shutil.which("bash"):
        return [bash, "--noprofile", "--rcfile", str(lab_dir.behind / "bashrc"), "-i"]
    return [shutil.which("sh") or "/bin/sh", "-i"]


def write_script(path: Path, line: str) -> None:
    """Write an executable shell script that consists of `line`."""
    write_whole(path, f"#!/bin/sh\n{line}\n", 0o755)


def write_kubeconfig(lab_dir: LabDirectory, settings: LabSettings) -> None:
    """Write a kubeconfig that points to the lab's API server, so that other tools do not connect to the learner's real cluster."""
    port = settings.ports.get("api-server", 1)
    cluster = {
        "server": f"https://127.0.0.1:{port}",
        "certificate-authority": str(lab_dir.host / settings.hosts[0] / "etc/kubernetes/pki/ca.crt"),
    }
    content = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "lab", "user": {}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
    }
    write_whole(lab_dir.behind / "kubeconfig", json.dumps(content))  # JSON is valid YAML.
