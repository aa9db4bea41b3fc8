"""The `backstay version` command, which prints version information and whether the Rust extension is in use."""

import platform

import backstay
from backstay.cli.context import Call, own_command
from backstay.cli.output.json_yaml import Plain
from backstay.runtime import native
from backstay.server.etcd_version import VERSION


@own_command(
    examples="""
    backstay version
    backstay version -o json | jq -r .implementation
    # disable the Rust extension
    BACKSTAY_NATIVE=0 backstay version
    """
)
def version(call: Call) -> None:
    """Print the backstay and Python versions, and the etcd version that `backstay serve` reports to clients.

    The implementation is shown as `native` if the Rust extension is in use, or as `python`, along with the reason, if backstay has
    fallen back to the slower pure-Python code.
    """
    facts: dict[str, Plain] = {
        "version": backstay.__version__,
        "etcd": VERSION,
        "python": platform.python_version(),
        "implementation": native.IMPLEMENTATION,
        "reason": native.absent or "",
    }
    call.show(facts, lambda: _as_text(facts))
    if note := native.slowness_note():
        call.reporting.note(note)


def _as_text(facts: dict[str, Plain]) -> str:
    why = f" ({facts['reason']})" if facts["reason"] else ""
    return "\n".join(
        (
            f"backstay:       {facts['version']}",
            f"serves etcd:    {facts['etcd']}",
            f"Python:         {facts['python']}",
            f"implementation: {facts['implementation']}{why}",
        )
    )
