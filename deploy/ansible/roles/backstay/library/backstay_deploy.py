"""The Ansible module that runs `backstay deploy systemd --hosts` on the controller.

The `command` module cannot do this, because Ansible prints a task's environment variables with -vvv, even if `no_log` is set.
"""

import json
import os
import shlex
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: backstay_deploy
short_description: Deploy backstay to the hosts of one cluster
description: Used by the backstay role. The options are described in the role's defaults.
"""

_WARNINGS = 3
_ARGUMENTS = {
    "program": {"type": "path", "required": True},
    "config": {"type": "path", "required": True},
    "cluster": {"type": "str", "default": ""},
    "hosts": {"type": "list", "elements": "dict", "required": True},
    "failed_hosts": {"type": "list", "elements": "str", "default": []},
    "is_pending": {"type": "bool", "default": False},
    "credentials": {"type": "dict", "default": {}, "no_log": True},
    "kit_file": {"type": "path", "default": ""},
    "kit_text": {"type": "str", "default": "", "no_log": True},
    "recipients": {"type": "list", "elements": "str", "default": []},
}
_STORAGE_PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "CLOUDSDK_", "VAULT_", "BACKSTAY_SFTP_", "BACKSTAY_PASSWORD")


def ssh_script(ssh: str, hosts: list[dict]) -> str:
    """Return a wrapper for ssh that adds the connection settings of the inventory. backstay passes the host after `--`."""
    cases = []
    for host in hosts:
        options = ["-o", "BatchMode=yes", *shlex.split(host["arguments"])]
        if host["address"] != host["name"]:
            options += ["-o", f"HostName={host['address']}"]
        for flag, value in (("-p", host["port"]), ("-l", host["user"]), ("-i", os.path.expanduser(host["key_file"]))):
            options += [flag, value] if value else []
        cases.append(f'  *{shlex.quote(" -- " + host["name"] + " ")}*) exec {shlex.join([ssh, *options])} "$@";;')
    return "\n".join(["#!/bin/sh", 'case "$*" in', *cases, "esac", f'exec {shlex.quote(ssh)} "$@"', ""])


def command_line(module: AnsibleModule) -> list[str]:
    """Return the command, which does not contain any secret."""
    values = module.params
    words = [values["program"], "deploy", "systemd", "--start", "--config", values["config"]]
    words += ["--hosts", ",".join(host["name"] for host in values["hosts"])]
    words += ["--output", "json", "--log-format", "json", "--progress", "never"]
    if values["kit_text"] or values["kit_file"]:
        words += ["--root-key", "-" if values["kit_text"] else values["kit_file"]]
    for recipient in values["recipients"]:
        words += ["--recipient", recipient]
    words += ["--dry-run"] if module.check_mode else []
    return [*words, values["cluster"]] if values["cluster"] else words


def messages(stderr: str) -> list[dict]:
    """Parse the lines that backstay has logged."""
    parsed = []
    for line in filter(str.strip, stderr.splitlines()):
        try:
            parsed.append(dict(json.loads(line)))
        except TypeError, ValueError:
            parsed.append({"message": line})
    return parsed


def differences(report: dict) -> str:
    """Describe the changes for --diff."""
    lines = [f"create the repository {one['name']} for {', '.join(one['recipients'])}" for one in report["created"]]
    steps = {"admitted_to": "admit to", "saved_variables": "save", "removed_variables": "remove", "started": "start"}
    for host in report["hosts"]:
        for file in host["files"]:
            lines += [f"{host['host']}: write {file}", *host["diffs"].get(file, "").splitlines()]
        lines += [f"{host['host']}: {verb} {', '.join(host[key])}" for key, verb in steps.items() if host[key]]
    return "\n".join(lines)


def main() -> None:
    """Run the command, and report its result to Ansible."""
    module = AnsibleModule(argument_spec=_ARGUMENTS, supports_check_mode=True)
    values = module.params
    if values["failed_hosts"]:
        module.fail_json(msg=f"the cluster was not deployed because {', '.join(values['failed_hosts'])} failed earlier")
    if values["is_pending"]:
        module.warn("the deployment was not checked because the package has not been installed yet")
        module.exit_json(changed=True)

    wrapper = Path(module.tmpdir, "ssh")
    wrapper.write_text(ssh_script(module.get_bin_path("ssh", required=True), values["hosts"]))
    wrapper.chmod(0o700)
    for name in [name for name in os.environ if name.startswith(_STORAGE_PREFIXES)]:
        del os.environ[name]  # the hosts must not get the personal credentials of whoever runs the play
    status, stdout, stderr = module.run_command(
        command_line(module),
        data=values["kit_text"] or "\n",
        environ_update={name: str(value) for name, value in values["credentials"].items()},
        path_prefix=module.tmpdir,
        expand_user_and_vars=False,
    )

    logged = messages(stderr)
    if status not in (0, _WARNINGS):
        error = logged[-1] if logged else {}
        parts = (error.get(key) for key in ("what", "where", "why", "next"))
        module.fail_json(msg="; ".join(filter(None, parts)) or stderr, rc=status, code=error.get("code", ""))
    for message in logged:
        if message.get("level") == "warning" or "# To recover" in message.get("message", ""):
            module.warn(message["message"])
    report = json.loads(stdout)
    module.exit_json(changed=report["differs"], report=report, diff={"prepared": differences(report)})


if __name__ == "__main__":
    main()
