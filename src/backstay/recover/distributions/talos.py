"""Talos: all control-plane nodes are wiped, and one is bootstrapped from a snapshot. The nodes have no shell."""

from collections.abc import Iterator
from pathlib import Path

from backstay.errors.suggest import READ_ONLY, ROUTINE, suggest
from backstay.recover.distributions.procedure import Reset, RestoreProcedure, Step, copy_file

_HERE = "your machine"
_NOTES = (
    "the nodes keep their machine configuration; a new node needs that of the old cluster first, because it has the keys",
)


def plan(reset: Reset) -> RestoreProcedure:
    """The snapshot with the raised revision, in the current directory."""
    target = Path.cwd() / f"reset-{reset.id}.db"
    return RestoreProcedure(
        target=target,
        write=lambda snapshot, disk: copy_file(snapshot, target, disk),
        steps=list(_steps(reset, target)),
        notes=_NOTES,
    )


def _steps(reset: Reset, file: Path) -> Iterator[Step]:
    everybody = ",".join(node.address for node in reset.nodes)
    for command, what in (
        (
            suggest(READ_ONLY, "talosctl -n {} service etcd", everybody),
            "make sure that the quorum is lost, and that no host is only switched off",
        ),
        (
            suggest(READ_ONLY, "talosctl -n {} get machinetype", everybody),
            "none may be `init`, which cannot be recovered this way",
        ),
        *(
            (
                suggest(ROUTINE, "talosctl -n {} copy /var/lib/etcd {}", address, f"before-{reset.id}-{number}"),
                "keeps the old data of this node, which the reset deletes",
            )
            for number, (_, address) in enumerate(reset.nodes, 1)
        ),
        (
            suggest(READ_ONLY, "talosctl -n {} get volumestatus ETCD", everybody),
            "if its type is `partition`, LABELS in the next command is EPHEMERAL,ETCD; otherwise it is EPHEMERAL",
        ),
        (
            suggest(
                ROUTINE, "talosctl -n {} reset --graceful=false --reboot --system-labels-to-wipe=LABELS", everybody
            ),
            "wait until etcd says `Preparing` on all of them",
        ),
        (
            suggest(ROUTINE, "talosctl -n {} bootstrap --recover-from={}", reset.nodes[0].address, file),
            "on this one alone; the others join by themselves",
        ),
    ):
        yield Step(where=_HERE, command=command, what=what)
