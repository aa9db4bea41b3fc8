"""Recovery for Talos, whose nodes have no shell. All control-plane nodes are wiped, and one of them is bootstrapped
from a snapshot.
"""

from collections.abc import Iterator
from pathlib import Path

from backstay.errors.suggest import READ_ONLY, ROUTINE, suggest
from backstay.recover.distributions.procedure import Reset, RestoreProcedure, Step, copy_file

_HERE = "your machine"
_NOTES = (
    "existing nodes keep their machine configuration. On a new node, first apply the machine configuration from the "
    "old cluster, because it contains the cluster's keys",
)


def plan(reset: Reset) -> RestoreProcedure:
    """Plan a Talos restore, which writes a snapshot with a bumped revision to the current directory."""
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
            "confirm that the cluster has lost quorum and that no host is just powered off",
        ),
        (
            suggest(READ_ONLY, "talosctl -n {} get machinetype", everybody),
            "check that no node is of type `init`, because this procedure cannot recover such nodes",
        ),
        *(
            (
                suggest(ROUTINE, "talosctl -n {} copy /var/lib/etcd {}", address, f"before-{reset.id}-{number}"),
                "saves a copy of this node's old data, which the reset deletes",
            )
            for number, (_, address) in enumerate(reset.nodes, 1)
        ),
        (
            suggest(READ_ONLY, "talosctl -n {} get volumestatus ETCD", everybody),
            "in the next command, replace LABELS with EPHEMERAL,ETCD if the volume type is `partition`. Otherwise, "
            "replace it with EPHEMERAL",
        ),
        (
            suggest(
                ROUTINE, "talosctl -n {} reset --graceful=false --reboot --system-labels-to-wipe=LABELS", everybody
            ),
            "wait until etcd reports `Preparing` on all nodes",
        ),
        (
            suggest(ROUTINE, "talosctl -n {} bootstrap --recover-from={}", reset.nodes[0].address, file),
            "run on this node only; the others join automatically",
        ),
    ):
        yield Step(where=_HERE, command=command, what=what)
