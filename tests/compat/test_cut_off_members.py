"""What the verdict makes of real members that have passwords, and no quorum for a login."""

from dataclasses import replace
from pathlib import Path

from backstay.etcd.connection_options import Credentials
from backstay.recover.peers import ask_client_port
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll
from backstay.verdict.network import cut_off_members
from backstay.verdict.state import HERE, ClusterState, MemberState, Status
from tests.support.etcd.etcd_process import EtcdCluster
from tests.support.harness.peers import Peer

ROOT = Credentials(user="root", password="secret")


def answer_of(member: MemberState, credentials: Credentials, status: Status) -> MemberState:
    answers = (ask_client_port(member, credentials, SystemClock()) for _ in poll(SystemClock(), timeout=60))
    return next(answer for answer in answers if answer is not None and answer.status is status)


def test_a_member_with_passwords_is_cut_off_although_nobody_can_log_in(etcd_peer: Peer, tmp_path: Path) -> None:
    with EtcdCluster(etcd_peer, tmp_path, names=("one", "two")) as cluster:
        one, two = cluster.members.values()
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            two.etcdctl(*words.split())
        own = answer_of(MemberState(host=HERE, name="one", status=Status.SILENT, url=one.endpoint), ROOT, Status.SERVES)
        (listed,) = (member for member in own.lists if member.id != own.id)
        unasked = MemberState(host="two", name="two", status=Status.SILENT, url=two.endpoint, id=listed.id)

        one.kill()  # to the other member, that is the same as a firewall
        own = replace(own, status=Status.RUNS, keeps_running=True, is_examined=True)

        def cut_off_beside(other: MemberState) -> list[str]:
            return [member.name for member in cut_off_members(ClusterState(members=(own, other)), [])]

        for credentials in (ROOT, Credentials()):
            other = answer_of(unasked, credentials, Status.RUNS)
            assert cut_off_beside(other) == ["one", "two"]
        assert cut_off_beside(replace(other, cluster_id=7)) == [], "a member of another cluster"
        assert cut_off_beside(replace(unasked, status=Status.RUNS)) == [], "a port that only accepts connections"
        two.kill()
