"""The etcd instance for the quiz: a static pod without TLS that contains the course's example data and a random number
of extra keys.

Like a lab, it runs in its own directory and Linux namespaces. It is removed after the last question.
"""

import random

from backstay.lab.cluster import control_plane, manifests
from backstay.lab.cluster.control_plane import DATA
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Lab, Words

FILES = ("quiz/a.db", "quiz/b.db")
_WORDS = ("amber", "birch", "cobalt", "dune", "ember", "fjord", "garnet", "heron", "iris", "jade")


def build(scene: Scene) -> None:
    """Start etcd with the example data, add random keys and create one valid and one corrupt snapshot file."""
    packaged = control_plane.save_state(scene.place.behind / "state.db", "before")
    control_plane.restore(packaged, scene.path(DATA), f"http://127.0.0.1:{scene.settings.ports['peer']}")
    scene.manifests.mkdir(parents=True)
    control_plane.write_manifest(scene, manifests.ETCD, _manifest(scene))
    scene.wait_for(
        lambda: Scene(scene.place, scene.settings).serves, control_plane.READY_SECONDS, "etcd did not become ready"
    )
    first, second = random.sample(_WORDS, 2)
    with scene.client() as client:
        for number in range(random.randint(3, 40)):
            client.kv.put(f"/registry/secrets/default/random-{number}".encode(), b"nobody reads this")
        client.kv.put(b"/quiz/old", first.encode())
        client.kv.put(b"/quiz/old", second.encode())
    whole, damaged = random.sample(FILES, 2)
    content = control_plane.take_snapshot(scene, scene.path(whole)).read_bytes()
    scene.path(damaged).write_bytes(content.replace(b"postgres", b"postgreZ"))
    scene.remember(old=first, whole=whole.removeprefix("quiz/"))


def _manifest(scene: Scene) -> str:
    client, peer = (f"http://127.0.0.1:{scene.settings.ports[name]}" for name in ("client", "peer"))
    command = [
        "etcd",
        f"--name={manifests.MEMBER_NAME}",
        f"--data-dir={manifests.DATA}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster={manifests.MEMBER_NAME}={peer}",
    ]
    return manifests.static_pod(manifests.ETCD, command, {"etcd-data": manifests.DATA})


WORLD = Lab(
    Words("quiz", "questions", 20, "2-12", "", "", "", "", (), ""),
    build=build,
    answer=lambda scene, word: "",
    facts=(),
    scheme="http",
    ports=("client", "peer"),
)
