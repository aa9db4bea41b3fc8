"""The Auth service, which manages users, roles, permissions and authentication.

bcrypt is deliberately slow, so password hashes are computed on background threads. WAL entries contain only the hash
and an additional field for etcd 3.4 (see `server/runner/etcd34_passwords.py`). Permissions are checked before the hash
is computed and again when the request is applied.
"""

import base64
from collections.abc import Callable, Mapping
from dataclasses import replace

from google.protobuf.message import Message

from backstay.errors import FormatError
from backstay.etcd.pb import auth_pb2
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.server.calls import status_codes
from backstay.server.calls.contract import CallId, Conn, Reply, Status, Token
from backstay.server.calls.methods import Op
from backstay.server.handler.context import HandlerContext, status_of
from backstay.server.handler.request_decoder import request_of
from backstay.server.handler.service import Answer, StreamMethod
from backstay.server.runner.etcd34_passwords import unguessable_password
from backstay.store import request_errors
from backstay.store.apply.permissions import Login, check_permission
from backstay.store.request_errors import Refused
from backstay.store.responses import AuthStatusAnswer, NamesAnswer, PermissionsAnswer


class AuthService:
    """The handlers for the Auth service's RPCs."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self.answers: Mapping[Op, Answer] = {
            Op.AUTH_ENABLE: self._change(rpc.AuthEnableRequest, rpc.AuthEnableResponse, requests.AuthEnable),
            Op.AUTH_DISABLE: self._change(rpc.AuthDisableRequest, rpc.AuthDisableResponse, requests.AuthDisable),
            Op.AUTH_STATUS: self.status,
            Op.AUTHENTICATE: self.authenticate,
            Op.USER_ADD: self.add_user,
            Op.USER_GET: self.get_user,
            Op.USER_LIST: self.list_users,
            Op.USER_DELETE: self._change(rpc.AuthUserDeleteRequest, rpc.AuthUserDeleteResponse, requests.UserDelete),
            Op.USER_CHANGE_PASSWORD: self.change_password,
            Op.USER_GRANT_ROLE: self._change(
                rpc.AuthUserGrantRoleRequest,
                rpc.AuthUserGrantRoleResponse,
                requests.UserGrantRole,
            ),
            Op.USER_REVOKE_ROLE: self._change(
                rpc.AuthUserRevokeRoleRequest,
                rpc.AuthUserRevokeRoleResponse,
                requests.UserRevokeRole,
            ),
            Op.ROLE_ADD: self._change(rpc.AuthRoleAddRequest, rpc.AuthRoleAddResponse, requests.RoleAdd),
            Op.ROLE_GET: self.get_role,
            Op.ROLE_LIST: self.list_roles,
            Op.ROLE_DELETE: self._change(rpc.AuthRoleDeleteRequest, rpc.AuthRoleDeleteResponse, requests.RoleDelete),
            Op.ROLE_GRANT_PERMISSION: self._change(
                rpc.AuthRoleGrantPermissionRequest, rpc.AuthRoleGrantPermissionResponse, requests.RoleGrantPermission
            ),
            Op.ROLE_REVOKE_PERMISSION: self._change(
                rpc.AuthRoleRevokePermissionRequest,
                rpc.AuthRoleRevokePermissionResponse,
                requests.RoleRevokePermission,
            ),
        }
        self.streams: Mapping[Op, StreamMethod] = {}

    def _change(
        self, message: type[Message], response: Callable[..., Message], request: type[requests.Message]
    ) -> Answer:
        """Build the handler for a mutating request whose response contains only a header."""

        def answer(conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
            asked = request_of(request, message.FromString(body))
            outcome = self._context.execute(asked, self._context.identify(conn, token))
            return response(header=self._context.header(outcome.revision)).SerializeToString()

        return answer

    def status(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        """Handle AuthStatus. Authentication is not required, but an invalid token is rejected."""
        rpc.AuthStatusRequest.FromString(body)
        self._context.identify(conn, token)
        answer = self._context.execute(requests.AuthStatus()).answer
        assert isinstance(answer, AuthStatusAnswer)
        return rpc.AuthStatusResponse(
            header=self._context.header(), enabled=answer.enabled, authRevision=answer.auth_revision
        ).SerializeToString()

    def get_user(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        asked = rpc.AuthUserGetRequest.FromString(body)
        names = self._names(requests.UserGet(asked.name), self._context.identify(conn, token))
        return rpc.AuthUserGetResponse(header=self._context.header(), roles=names).SerializeToString()

    def list_users(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        rpc.AuthUserListRequest.FromString(body)
        names = self._names(requests.UserList(), self._context.identify(conn, token))
        return rpc.AuthUserListResponse(header=self._context.header(), users=names).SerializeToString()

    def list_roles(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        rpc.AuthRoleListRequest.FromString(body)
        names = self._names(requests.RoleList(), self._context.identify(conn, token))
        return rpc.AuthRoleListResponse(header=self._context.header(), roles=names).SerializeToString()

    def get_role(self, conn: Conn, token: Token, body: bytes, _: CallId) -> Reply:
        asked = rpc.AuthRoleGetRequest.FromString(body)
        answer = self._context.execute(requests.RoleGet(asked.role), self._context.identify(conn, token)).answer
        assert isinstance(answer, PermissionsAnswer)
        permissions = (
            auth_pb2.Permission(permType=permission.kind, key=permission.key, range_end=permission.range_end)  # type: ignore[arg-type] # etcd's numbers
            for permission in answer.permissions
        )
        return rpc.AuthRoleGetResponse(header=self._context.header(), perm=permissions).SerializeToString()

    def _names(self, body: requests.Message, identity: Login) -> tuple[str, ...]:
        answer = self._context.execute(body, identity).answer
        assert isinstance(answer, NamesAnswer)
        return answer.names

    # --- passwords ---

    def add_user(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        asked = rpc.AuthUserAddRequest.FromString(body)
        options = requests.UserOptions(asked.options.no_password) if asked.HasField("options") else None
        user, respond = requests.UserAdd(asked.name, options=options), rpc.AuthUserAddResponse
        if options is not None and options.no_password:
            outcome = self._context.execute(user, self._context.identify(conn, token))
            return respond(header=self._context.header(outcome.revision)).SerializeToString()
        if not asked.name:
            check_permission(self._context.engine.state, self._context.identify(conn, token), user)
            raise Refused(request_errors.USER_EMPTY)
        return self._with_hash(conn, token, call, asked.password, user, respond)

    def change_password(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle UserChangePassword. As in etcd, this RPC and UserAdd ignore a password hash supplied by the client."""
        asked = rpc.AuthUserChangePasswordRequest.FromString(body)
        user = requests.UserChangePassword(asked.name)
        return self._with_hash(conn, token, call, asked.password, user, rpc.AuthUserChangePasswordResponse)

    def _with_hash(
        self,
        conn: Conn,
        token: Token,
        call: CallId,
        password: str,
        user: requests.UserAdd | requests.UserChangePassword,
        respond: Callable[..., Message],
    ) -> Reply:
        context, passwords = self._context, self._context.engine.passwords
        identity = context.identify(conn, token)
        check_permission(context.engine.state, identity, user)
        assert passwords is not None, "this server cannot hash passwords"

        def work() -> None:
            try:
                hashed = base64.b64encode(passwords.hash(password)).decode()
            except ValueError as problem:
                failed = (status_codes.UNKNOWN, str(problem))
                context.post(lambda: context.transport.answer(call, failed))
            else:
                hashed_user = replace(user, password=unguessable_password(hashed), hashed_password=hashed)
                context.post(lambda: self._apply(call, hashed_user, identity, respond))

        context.hosting.in_background(work)
        return None

    def _apply(self, call: CallId, body: requests.Message, identity: Login, respond: Callable[..., Message]) -> None:
        context = self._context
        try:
            outcome = context.execute(body, identity)
            reply: Reply = respond(header=context.header(outcome.revision)).SerializeToString()
        except (Refused, FormatError) as problem:
            reply = status_of(problem)
        context.transport.answer(call, reply)

    def authenticate(self, conn: Conn, token: Token, body: bytes, call: CallId) -> Reply:
        """Handle Authenticate, which returns a token if the user name and password are correct."""
        asked = rpc.AuthenticateRequest.FromString(body)
        context, passwords = self._context, self._context.engine.passwords
        hashed = context.engine.password_hash(asked.name)
        assert passwords is not None, "this server cannot hash passwords"

        def work() -> None:
            is_right = passwords.matches(asked.password, hashed)
            context.post(lambda: context.transport.answer(call, self._log_in(asked.name, hashed, is_right=is_right)))

        context.hosting.in_background(work)
        return None

    def _log_in(self, name: str, hashed: bytes, *, is_right: bool) -> bytes | Status:
        context = self._context
        if not is_right:
            return status_codes.status_of(request_errors.AUTH_FAILED)
        try:
            issued = context.engine.log_in(name, hashed)
        except Refused as refused:
            return status_of(refused)
        return rpc.AuthenticateResponse(header=context.header(), token=issued).SerializeToString()
