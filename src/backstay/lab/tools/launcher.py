"""A wrapper that checks commands in the lab's shell before running them. `bin/PROGRAM` invokes it as
`python -m backstay.lab.tools.launcher PROGRAM ARGUMENT...`.

The wrapper passes the lab's endpoint to etcdctl if none is specified, and rejects addresses outside the lab before any
connection is made. If the learner types an absolute path from a real server, it explains that the current directory
simulates the host. It uses only the standard library so that it starts quickly.
"""

import json
import os
import sys
from pathlib import Path

from backstay.lab.isolation import addresses, fence, process_marks
from backstay.runtime import file_status

_HOST_DIRECTORIES = ("/etc/kubernetes/", "/var/lib/etcd", "/opt/", "/backup/", "/var/lib/crash")
_ASKS_ETCD = ("etcdctl", "backstay")
_OFFLINE = ("snapshot status", "snapshot restore", "version", "help", "completion")


def main(program: str, arguments: list[str]) -> int:
    """Replace this process with the requested command. If the command is rejected or cannot be started, print the
    reason and return an exit status.
    """
    directory = os.environ[process_marks.INSIDE]
    known = json.loads((Path(directory) / fence.FILE).read_bytes())
    if refusal := refused(program, arguments, directory, frozenset(known["ports"].values())):
        sys.stderr.write(f"lab: {refusal}\n")
        return 1
    command = [*known["programs"][program], *arguments]
    if program == "etcdctl" and known["endpoint"] and not _asks_nobody(arguments) and not _names_one(arguments):
        command.append(f"--endpoints={known['endpoint']}")
    environment = {name: text for name, text in os.environ.items() if name != "PYTHONPATH"}
    environment |= known["python"] if known["programs"][program][0] == known["interpreter"] else {}
    environment["ETCD_UNSUPPORTED_ARCH"] = os.uname().machine
    # Do not mark `backstay lab` itself as a lab process, because it terminates all marked processes.
    if arguments[:1] != ["lab"]:
        environment[process_marks.PROCESS] = known["mark"]
    try:
        os.execvpe(command[0], command, environment)
    except OSError as problem:
        sys.stderr.write(f"lab: {command[0]}: {problem.strerror}\n")
    return 127


def refused(program: str, arguments: list[str], directory: str, ports: frozenset[int]) -> str:
    """Return the reason for rejecting a command, or an empty string if it is allowed."""
    for word in arguments:
        path = word.partition("=")[2] if word.startswith("-") else word
        if path.startswith(_HOST_DIRECTORIES) and not file_status.exists(Path(path)):
            return (
                f"in this lab, the current directory simulates the host's root directory, so use {path.lstrip('/')} "
                "without the leading slash"
            )
    if program == "etcd":
        named = list(addresses.of_server(arguments, os.environ))
        found = fence.foreign_address(named, ports | addresses.opened(named), directory)
        return "" if found is None else fence.server_refusal(found)
    if program in _ASKS_ETCD:
        found = fence.foreign_address(addresses.of_client(arguments, os.environ), ports, directory)
        if found is not None:
            return f"{fence.refusal(found.host, found.port)}. The address of this lab's etcd is in its manifest"
    return ""


def _names_one(arguments: list[str]) -> bool:
    """Check whether the learner specified an endpoint. If so, the wrapper must not add the lab's endpoint, because
    etcdctl does not accept a second one.
    """
    return any(address.flag == "endpoints" for address in addresses.of_client(arguments, os.environ))


def _asks_nobody(arguments: list[str]) -> bool:
    words = " ".join(argument for argument in arguments if not argument.startswith("-"))
    return not words or words.startswith(_OFFLINE)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
