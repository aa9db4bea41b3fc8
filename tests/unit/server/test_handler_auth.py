"""The calls about users and roles: who is refused before a password is hashed, and what is taken away."""

import pytest
from google.protobuf.message import Message

from backstay.etcd.pb import auth_pb2, election_pb2, lock_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.server.calls.contract import CallId
from backstay.server.calls.methods import Op
from tests.unit.server.served import CONN, HandlerWithStore, grant_everything_to_root, log_in


@pytest.fixture
def served() -> HandlerWithStore:
    return HandlerWithStore()


def test_no_password_is_hashed_for_a_caller_without_permission(served: HandlerWithStore) -> None:
    """Hashing is slow on purpose."""
    grant_everything_to_root(served)
    alice = log_in(served, "alice", "a")
    for op, asked in (
        (Op.USER_ADD, rpc.AuthUserAddRequest(name="eve", password="x")),
        (Op.USER_ADD, rpc.AuthUserAddRequest(password="x")),
        (Op.USER_CHANGE_PASSWORD, rpc.AuthUserChangePasswordRequest(name="root", password="x")),
    ):
        (reply,) = served.handle((op, CONN, alice, asked.SerializeToString(), CallId(1)))
        assert reply == (7, "etcdserver: permission denied") and not served.host.work


def test_a_user_without_a_name_is_refused_at_once(served: HandlerWithStore) -> None:
    root = grant_everything_to_root(served)
    for options in (None, auth_pb2.UserAddOptions(no_password=True)):
        asked = rpc.AuthUserAddRequest(password="x", options=options)
        (reply,) = served.handle((Op.USER_ADD, CONN, root, asked.SerializeToString(), CallId(1)))
        assert reply == (3, "etcdserver: user name is empty")


def test_a_wrong_password_and_an_invalid_token_are_refused(served: HandlerWithStore) -> None:
    grant_everything_to_root(served)
    for name, password in (("root", "wrong"), ("nobody", "r")):
        assert served.refused(Op.AUTHENTICATE, rpc.AuthenticateRequest(name=name, password=password))[0] == 3
    assert served.refused(Op.AUTH_STATUS, rpc.AuthStatusRequest(), b"invalid")[0] == 16
    status = served.ask(Op.AUTH_STATUS, rpc.AuthStatusRequest(), rpc.AuthStatusResponse)
    assert status.enabled and status.authRevision > 1


def test_a_role_and_a_permission_are_taken_away_by_their_names(served: HandlerWithStore) -> None:
    root, access = grant_everything_to_root(served), served.engine.state.access
    served.ask(
        Op.ROLE_REVOKE_PERMISSION,
        rpc.AuthRoleRevokePermissionRequest(role="few", key=b"a", range_end=b"b"),
        rpc.AuthRoleRevokePermissionResponse,
        root,
    )
    assert access.roles["few"].permissions == ()
    served.ask(
        Op.USER_REVOKE_ROLE,
        rpc.AuthUserRevokeRoleRequest(name="alice", role="few"),
        rpc.AuthUserRevokeRoleResponse,
        root,
    )
    assert access.users["alice"].roles == ()


@pytest.mark.parametrize("op", [Op.LOCK, Op.CAMPAIGN])
@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        ((Op.AUTH_STATUS, rpc.AuthStatusRequest()), None),
        ((Op.ROLE_ADD, rpc.AuthRoleAddRequest(name="other")), None),
        ((Op.ROLE_DELETE, rpc.AuthRoleDeleteRequest(role="few")), "permission denied"),
        (
            (Op.USER_CHANGE_PASSWORD, rpc.AuthUserChangePasswordRequest(name="alice", password="b")),
            "invalid auth token",
        ),
    ],
)
def test_a_waiting_user_gets_its_turn_unless_it_has_lost_its_access(
    served: HandlerWithStore, op: Op, change: tuple[Op, Message], refusal: str | None
) -> None:
    root = grant_everything_to_root(served)
    served.put(b"a/1", token=root)
    asked = lock_pb2.LockRequest(name=b"a") if op is Op.LOCK else election_pb2.CampaignRequest(name=b"a")
    assert served.handle((op, CONN, log_in(served, "alice", "a"), asked.SerializeToString(), CallId(1))) == [None]
    served.call(*change, root)
    served.call(Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a/1"), root)
    reply = served.transport.answered[CallId(1)]
    assert reply == (2, f"etcdserver: {refusal}") if refusal else isinstance(reply, bytes)


def test_an_observer_goes_on_after_a_change_of_roles(served: HandlerWithStore) -> None:
    root = grant_everything_to_root(served)
    served.put(b"a/1", token=root)
    served.put(b"a/2", token=root)
    stream = served.open(Op.OBSERVE, election_pb2.LeaderRequest(name=b"a"), root)
    served.call(Op.ROLE_ADD, rpc.AuthRoleAddRequest(name="other"), root)
    served.call(Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a/1"), root)
    assert [each.kv.key for each in served.received(stream, election_pb2.LeaderResponse)] == [b"a/1", b"a/2"]
