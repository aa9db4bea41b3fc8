"""`backstay ctl` prints what etcdctl prints: one script of some 400 invocations through both, on servers with one history.

Both servers have the same member id and cluster id, because those are made of the advertised peer address and the token.
Most steps of ours run in this process, because a Python takes longer to start than all else; those that are interrupted
or start a program get a process of their own.
"""

import contextlib
import datetime
import re
from collections.abc import Sequence
from pathlib import Path

import pytest
import trustme

from backstay.etcd import AlarmType, Client, ConnectionOptions
from tests.compat.etcdctl_runner import Program
from tests.compat.etcdctl_script import (
    MUTUAL,
    STEPS_WITH_GROWTH,
    CompareMode,
    Normaliser,
    Outcome,
    Step,
    comparable,
    ctl,
    formats,
)
from tests.support.commands.ctl_comparison import (
    VERSION,
    InProcess,
    both_tools,
    differences,
    outcomes,
    server,
)
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess, Tls
from tests.support.harness import peers


@pytest.mark.extended
def test_every_invocation_prints_what_etcdctl_prints(tmp_path: Path) -> None:
    assert len(STEPS_WITH_GROWTH) >= 150
    both_tools(STEPS_WITH_GROWTH, tmp_path, VERSION)


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Tls:
    """Certificates for a server that demands one; the client's common name is `root`."""
    place = tmp_path_factory.mktemp("certificates")
    authority = trustme.CA()
    authority.cert_pem.write_to_path(str(place / "ca.pem"))
    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    for name, names in (("server", ("127.0.0.1", "localhost")), ("client", ("client.invalid",))):
        issued = authority.issue_cert(*names, common_name="root" if name == "client" else None, not_after=tomorrow)
        (place / f"{name}.pem").write_bytes(b"".join(pem.bytes() for pem in issued.cert_chain_pems))
        issued.private_key_pem.write_to_path(str(place / f"{name}_key.pem"))
    return Tls(*(place / f"{name}.pem" for name in ("ca", "server", "server_key", "client", "client_key")))


def test_the_same_with_certificates_and_from_variables(tmp_path: Path, tls: Tls) -> None:
    files = {"cacert": tls.authority, "cert": tls.client_certificate, "key": tls.client_key}
    with server(tmp_path / "theirs", tls) as etcd:
        flags = (f"--endpoints={etcd.endpoint}", *(f"--{name}={path}" for name, path in files.items()))
        theirs = outcomes(MUTUAL, Program([str(etcd.peer.etcdctl)], flags), etcd, etcd.data_dir)
    with server(tmp_path / "ours", tls) as etcd:
        variables = {f"ETCDCTL_{name.upper()}": str(path) for name, path in files.items()}
        run = InProcess((), {**variables, "ETCDCTL_ENDPOINTS": etcd.endpoint})
        ours = outcomes(MUTUAL, run, etcd, etcd.data_dir)
    found = differences(theirs, ours)
    assert not found, "\n".join(found)


def on_the_same_server(steps: Sequence[Step], etcd: EtcdProcess, endpoints: str) -> None:
    """Both tools ask the same server, so that nothing at all may differ but what a step says."""
    flags = (f"--endpoints={endpoints}",)
    for step in steps:
        theirs, ours = (
            comparable(step, run(step), {}) for run in (Program([str(etcd.peer.etcdctl)], flags), InProcess(flags))
        )
        assert ours == theirs, step


def test_raised_alarms_are_shown_as_etcdctl_shows_them(tmp_path: Path) -> None:
    with server(tmp_path / "etcd") as etcd:
        with Client(ConnectionOptions.of([etcd.endpoint])) as client:
            member = client.maintenance.status().header.member_id
            client.maintenance.activate_alarm(member, AlarmType.NOSPACE)
            client.maintenance.activate_alarm(member, AlarmType.CORRUPT)
        anyhow = {"stdout": CompareMode.ANY_ORDER, "stderr": CompareMode.ANY_ORDER}
        steps = (
            *formats("alarm", "list", only="simple json fields", **anyhow),
            *formats(
                "endpoint",
                "health",
                only="simple json table fields",
                normalisers=(Normaliser.TOOK, Normaliser.WIDTHS),
                **anyhow,
            ),
            *formats("endpoint", "status", only="simple json table fields", **anyhow),
            *formats("put", "key", "value", only="simple json"),
        )
        on_the_same_server(steps, etcd, etcd.address)
        flags = (f"--endpoints={etcd.address}",)
        disarmed = InProcess(flags)(Step(("alarm", "disarm")))
        assert sorted(re.findall(r"alarm:(\w+)", disarmed.stdout)) == ["CORRUPT", "NOSPACE"]
        assert InProcess(flags)(Step(("put", "key", "value"))) == Outcome("OK\n", "", 0)


@pytest.mark.extended
def test_three_members_are_shown_as_etcdctl_shows_them(tmp_path: Path) -> None:
    with EtcdCluster(peers.peer(VERSION), tmp_path) as cluster:
        first = next(iter(cluster.members.values()))
        with contextlib.ExitStack() as stack:
            statuses = {
                name: stack.enter_context(Client(ConnectionOptions.of([member.endpoint]))).maintenance.status()
                for name, member in cluster.members.items()
            }
        follower = next(name for name, status in statuses.items() if not status.is_leader)
        target = f"{statuses[follower].header.member_id:x}"
        alone = cluster.members[follower].endpoint
        on_the_same_server(
            (
                *formats("member", "list", only="simple json table fields protobuf"),
                *formats("endpoint", "status", "--cluster", only="simple table", normalisers=(Normaliser.RAFT,)),
                *formats("endpoint", "hashkv", "--cluster", only="simple json table fields"),
                ctl("endpoint", "health", "--cluster", normalisers=(Normaliser.TOOK,), stdout=CompareMode.ANY_ORDER),
            ),
            first,
            first.address,
        )
        several = formats("endpoint", "status", only="simple json table fields", normalisers=(Normaliser.RAFT,))
        on_the_same_server(several, first, cluster.endpoints)
        on_the_same_server((ctl("move-leader", target),), first, alone)
        moved = InProcess((f"--endpoints={cluster.endpoints}",))(Step(("move-leader", target)))
        assert re.fullmatch(rf"Leadership transferred from [0-9a-f]+ to {target}\n", moved.stdout), moved
