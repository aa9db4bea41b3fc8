"""`ctl member` and `ctl move-leader`: manage cluster membership and leadership. Member IDs are hexadecimal."""

from urllib.parse import urlsplit

from backstay import errors
from backstay.cli.commands.ctl.decorator import (
    BAD_ARGUMENTS,
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    error_message,
    flag,
    text,
)
from backstay.cli.commands.ctl.kv import is_serializable
from backstay.cli.error_handler import EtcdctlFailure
from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.cluster import added_answer, changed_answer, members_answer, moved_answer
from backstay.etcd.messages import methods
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import hex_id

_SCHEMES = ("http", "https", "unix", "unixs")
_FORMS = (EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.PROTOBUF, EtcdFormat.YAML)


@ctl_command(examples="backstay ctl member list -w table")
@arguments("")
@text(
    "--consistency",
    default="l",
    help="Read consistency: l (linearizable) or s (serializable, from one member's local data).",
    metavar="l|s",
)
def list_members(*, ctl: Ctl, words: tuple[str, ...], consistency: str) -> None:
    """List the cluster members with their ID, status, name, peer URLs, client URLs and learner status."""
    request = rpc.MemberListRequest(linearizable=not is_serializable(consistency))
    with ctl.client() as client:
        response = client.exchange(methods.MEMBER_LIST, request)
    ctl.show(members_answer(response, is_hex=ctl.is_hex))


@ctl_command(
    changes=True,
    examples="""
    backstay ctl member add two --peer-urls=https://10.0.0.2:2380 --learner
    backstay ctl member add two --peer-urls=https://10.0.0.2:2380 --dry-run
    """,
)
@arguments("NAME")
@text("--peer-urls", help="Comma-separated peer URLs of the new member.", metavar="LIST")
@flag("--learner", help="Add the member as a learner, which replicates the Raft log but does not vote.")
def add(*, ctl: Ctl, words: tuple[str, ...], peer_urls: str, learner: bool) -> None:
    """Add a member called NAME to the cluster and print the environment variables needed to start it. Run this before starting
    the member.
    """
    if not words:
        bad_arguments("member name not provided")
    if len(words) > 1:
        meant = "".join(f", did you mean --peer-urls={word}" for word in words if word.lower().startswith("http"))
        bad_arguments(f"too many arguments{meant}")
    (name,) = words
    urls = _urls(peer_urls)
    with ctl.client() as client:
        plan = f"add the {'learner' if learner else 'member'} {name} at {peer_urls}"
        request = rpc.MemberAddRequest(peerURLs=urls, isLearner=learner)
        response = ctl.change(client, methods.MEMBER_ADD, request, plan, forms=_FORMS)
    if response is not None:
        ctl.show(added_answer(response, name, peer_urls, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl member remove 8e9e05c52164694d --dry-run")
@arguments("MEMBER")
def remove(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Remove a member permanently. Its ID is never reused."""
    member = _member(words)
    with ctl.client() as client:
        request = rpc.MemberRemoveRequest(ID=member)
        response = ctl.change(
            client, methods.MEMBER_REMOVE, request, f"remove the member {hex_id(member)}", forms=_FORMS
        )
    if response is not None:
        ctl.show(changed_answer(member, "removed from", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl member update 8e9e05c52164694d --peer-urls=https://10.0.0.9:2380")
@arguments("MEMBER")
@text("--peer-urls", help="Comma-separated list of the new peer URLs.", metavar="LIST")
def update(*, ctl: Ctl, words: tuple[str, ...], peer_urls: str) -> None:
    """Update a member's peer URLs."""
    member = _member(words)
    request = rpc.MemberUpdateRequest(ID=member, peerURLs=_urls(peer_urls))
    with ctl.client() as client:
        plan = f"set the peer URLs of the member {hex_id(member)} to {peer_urls}"
        response = ctl.change(client, methods.MEMBER_UPDATE, request, plan, forms=_FORMS)
    if response is not None:
        ctl.show(changed_answer(member, "updated in", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl member promote 8e9e05c52164694d")
@arguments("MEMBER")
def promote(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Promote a learner that has caught up to a voting member."""
    member = _member(words)
    with ctl.client() as client:
        request = rpc.MemberPromoteRequest(ID=member)
        response = ctl.change(
            client,
            methods.MEMBER_PROMOTE,
            request,
            f"promote the learner {hex_id(member)} to a voting member",
            forms=_FORMS,
        )
    if response is not None:
        ctl.show(changed_answer(member, "promoted in", response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl move-leader 8e9e05c52164694d")
@arguments("MEMBER")
def move_leader(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Transfer leadership to MEMBER. --endpoints must include the current leader."""
    if len(words) != 1:
        bad_arguments("move-leader command needs 1 argument")
    try:
        target = golang.unsigned(words[0], 16)
    except ValueError as problem:
        raise EtcdctlFailure(str(problem), BAD_ARGUMENTS) from None
    ctl.require(*_FORMS)
    with ctl.endpoint_clients(of_cluster=False) as clients:
        for _, client in clients:
            try:
                client.log_in()
                status = client.exchange(methods.STATUS, rpc.StatusRequest())
            except errors.BackstayError as problem:
                raise EtcdctlFailure(error_message(problem), 1) from problem
            if status.header.member_id == status.leader:
                request = rpc.MoveLeaderRequest(targetID=target)
                plan = f"transfer leadership from {hex_id(status.leader)} to {hex_id(target)}"
                response = ctl.change(client, methods.MOVE_LEADER, request, plan, forms=_FORMS)
                break
        else:
            bad_arguments(f"no leader endpoint given at [{' '.join(text for text, _ in clients)}]")
    if response is not None:
        ctl.show(moved_answer(status.leader, target, response))


def _member(words: tuple[str, ...]) -> int:
    if len(words) != 1:
        bad_arguments("member ID is not provided")
    try:
        return golang.unsigned(words[0], 16)
    except ValueError as problem:
        raise EtcdctlFailure(f"bad member ID arg ({problem}), expecting ID in Hex", BAD_ARGUMENTS) from None


def _urls(given: str) -> list[str]:
    """Parse a comma-separated list of peer URLs. Like etcd's client, reject invalid URLs before sending a request."""
    if not given:
        bad_arguments("member peer urls not provided")
    urls = given.split(",")
    for url in urls:
        scheme = url.strip().partition(":")[0]
        if scheme not in _SCHEMES or ":" not in url:
            raise EtcdctlFailure(f"URL scheme must be http, https, unix, or unixs: {url}", 1)
        if scheme in ("http", "https"):
            parts = urlsplit(url.strip())
            if ":" not in parts.netloc.rpartition("]")[2]:
                raise EtcdctlFailure(f'URL address does not have the form "host:port": {url}', 1)
            if parts.path:
                raise EtcdctlFailure(f"URL must not contain a path: {url}", 1)
    return urls
