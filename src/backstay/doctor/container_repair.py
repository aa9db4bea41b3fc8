"""Commands for a container that docker cannot start. Pure. Called by `rules_of_files`.

A container is created again only if its own command is wrong. Otherwise its data may still be inside it.
"""

from __future__ import annotations

from backstay.doctor import commands, setting_commands, supervisor
from backstay.doctor.facts import Facts
from backstay.errors.suggest import fragment as suggest

_COMMAND_WRONG = "exec: "
_PORT_TAKEN = ("port is already allocated", "address already in use")
_SOURCE_REFUSED = "creating mount source path"


def repair_container(facts: Facts) -> str:
    """Solve the problem in docker's error, then start the same container."""
    problem = facts.installation.start_problem if facts.installation is not None else ""
    if not problem or _COMMAND_WRONG in problem:
        return setting_commands.create_container_again(facts)
    start = supervisor.restart(facts)
    if any(phrase in problem for phrase in _PORT_TAKEN):
        why = f"end the program that this command shows; then: {start}"
        return suggest("sudo ss -ltnp {}", f"sport = :{commands.FIRST_PORT}", note=why)
    if _SOURCE_REFUSED in problem:
        why = (
            f"a docker from snap can only use /home: install docker from docker.com or your distribution; then: {start}"
        )
        return suggest("snap list docker", note=why)
    return suggest("{}", start, note="first correct what docker's error names")
