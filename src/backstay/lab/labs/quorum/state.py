"""Sets up a three-member cluster, writes 40 orders after the last backup and then replaces two of the hosts with empty ones."""

from functools import partial

from backstay.errors import BackstayError
from backstay.lab.cluster import control_plane
from backstay.lab.cluster.launcher import wait_for
from backstay.lab.cluster.manifests import DATA, static_pod
from backstay.lab.cluster.scene import Scene
from backstay.lab.state.directories import remove

NUMBERS = (1, 2, 3)
ORDERS = 40
PREFIX = b"/registry/orders/"
BACKUP = "backup/last-night.db"


def client_port(number: int) -> str:
    """Return the name of a member's client port. The first member uses the lab's main client port."""
    return "client" if number == 1 else f"client{number}"


def hosts(scene: Scene) -> list[Scene]:
    """Return a `Scene` for each of the lab's three hosts."""
    return [Scene(scene.place, scene.settings, host=name) for name in scene.settings.hosts]


def build(scene: Scene) -> None:
    """Start the three members, write the sample orders and then erase the data of two members."""
    members = hosts(scene)
    for number, member in zip(NUMBERS, members, strict=True):
        member.manifests.mkdir(parents=True, exist_ok=True)
        control_plane.write_manifest(member, "etcd", _manifest(scene, number))
    scene.wait_for(scene.takes_writes, control_plane.READY_SECONDS, "the three members did not elect a leader")
    with scene.client() as client:
        client.kv.put(PREFIX + b"0000", b'{"customer": "last night"}')
    control_plane.take_snapshot(scene, scene.place.host / BACKUP)
    with scene.client() as client:
        for number in range(1, ORDERS + 1):
            client.kv.put(PREFIX + f"{number:04}".encode(), f'{{"customer": {number}}}'.encode())
    scene.wait_for(lambda: _has_all(scene), control_plane.READY_SECONDS, "the first member did not receive the orders")
    for member in members[1:]:
        (member.manifests / "etcd.yaml").unlink()
        has_ended = partial(_has_ended, scene, member.host.name)
        scene.wait_for(has_ended, control_plane.READY_SECONDS, "a member did not stop")
        remove(member.path(DATA.lstrip("/")))
    wait_for(lambda: not scene.takes_writes(), control_plane.READY_SECONDS)
    scene.remember(survivor=members[0].path(f"{DATA.lstrip('/')}/member").stat().st_ino)
    for number, member in list(zip(NUMBERS, members, strict=True))[1:]:
        control_plane.write_manifest(member, "etcd", _manifest(scene, number))


def _has_ended(scene: Scene, host: str) -> bool:
    """Check whether etcd has stopped on `host`. A new `Scene` is created because scenes cache their results."""
    return Scene(scene.place, scene.settings, host=host).running("etcd") is None


def _has_all(scene: Scene) -> bool:
    """Check whether the first member, which will be the only survivor, has received all of the orders."""
    try:
        with scene.client() as client:
            return (
                client.kv.range(PREFIX, range_end=b"/registry/orders0", serializable=True, count_only=True).count
                > ORDERS
            )
    except BackstayError:
        return False


def _manifest(scene: Scene, number: int) -> str:
    ports = scene.settings.ports
    client, peer = (f"http://127.0.0.1:{ports[name]}" for name in (client_port(number), f"peer{number}"))
    members = ",".join(f"etcd-{n}=http://127.0.0.1:{ports[f'peer{n}']}" for n in NUMBERS)
    command = [
        "etcd",
        f"--advertise-client-urls={client}",
        f"--data-dir={DATA}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster={members}",
        f"--listen-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--name=etcd-{number}",
    ]
    return static_pod("etcd", command, {"etcd-data": DATA})
