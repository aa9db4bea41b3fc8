"""Recovery for k3s and RKE2. One server is reset from a snapshot, and the others rejoin with an empty `server/db`.

The snapshot also contains the certificate authorities, encrypted with the cluster token. Because the reset is run from
a shell, it reads the configuration files but not the systemd unit's flags or environment variables.
"""

import contextlib
import hashlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.durable import Disk, translated, write_durable
from backstay.errors.suggest import OWN, ROUTINE, Command, fragment, suggest
from backstay.formats.go_yaml import load_yaml
from backstay.host.discovery import HostFiles, etcd_flags, k3s_rke2
from backstay.host.discovery.k3s_rke2 import Server
from backstay.host.service_commands import control, manager_of
from backstay.recover.distributions.procedure import (
    STATE,
    Distribution,
    JoinProcedure,
    Reset,
    RestoreProcedure,
    Step,
    copy_file,
    flags,
    in_url,
    move_aside_command,
)
from backstay.runtime import file_status

_SERVER_LINE = r"""^ *["']?server["']? *:"""
_PUT_ASIDE = """sudo sed -E -i "s/^ *[\\"']?server[\\"']? *:/# before the reset: &/" {}"""
_PUT_BACK = 'sudo sed -i "s/^# before the reset: //" {}'
"""`_PUT_ASIDE` comments out the `server` setting before a reset, and `_PUT_BACK` restores it afterwards.

This also works for the indented JSON that Rancher writes, because the server parses it as YAML.
"""

_NOT_FOR_RESET = re.compile(r"[sdt]|server|data-dir|cluster-(init|reset.*)|etcd-s3.*|datastore-.*|vpn-auth|.*token")
"""Matches the systemd unit's flags that must not be passed to the reset command. These flags are rejected by the
command, are supplied in another way or contain secrets.
"""
_FLAGS_OF_VARIABLES = {"config-file": "config", "node-name": "node-name", "token-file": "token-file"}
_TOKENS = frozenset({"token", "t", "token-file"})


def plan(reset: Reset) -> RestoreProcedure:
    """Plan a cluster reset that restores a snapshot with a bumped revision. The restored data may require the server
    token from the backup. If this host does not have that token, the plan also writes it to a file.
    """
    server = _server_of(reset.distribution, reset.files)
    target = reset.files.path(f"{STATE}/reset-{reset.id}.db")
    token_file = target.with_suffix(".token")
    notes = reset.absent_encryption("/server/cred/")
    saved = next((file.content for file in reset.companions if file.listed.path.endswith("/server/token")), b"")
    own = _own_token(server, reset.files)
    configured = server.settings.get("token", "").encode()
    if own and _password(configured or own) == _password(own) and (reset.has_own_log or _fits_data(own, reset)):
        saved = b""  # Keep this host's token, because `token rotate` may have replaced the one in the backup.
    editable = [path for path in server.joined_in if _has_server_line(reset.files, path)]
    notes += [
        f"the cluster cannot be reset while `server` is set. Remove that setting from {path} first, and add it back "
        "after the other servers have joined"
        for path in server.joined_in
        if path not in editable
    ]
    token = fragment("")
    if saved and {_password(own), _password(configured or own)} != {_password(saved)}:
        token = fragment(' --token="$(sudo cat {})"', token_file)
        if configured and _password(configured) != _password(saved):
            notes.append(
                f"the token configured on this host does not match the backup: replace it with the token in {token_file}"
            )
    elif not own and _TOKENS.isdisjoint(server.settings.keys() - _of_unit(server)):
        token = fragment(" --token=TOKEN")
        notes.append(
            "TOKEN is the value that was in the `server/token` file when the backup was taken. The reset uses this "
            "token to decrypt the cluster's certificates"
        )

    def write(snapshot: Path, disk: Disk) -> None:
        if saved and token:
            write_durable(disk, token_file, saved)
        copy_file(snapshot, target, disk)

    steps = list(_steps(reset, server._replace(joined_in=editable), target, token))
    return RestoreProcedure(target=target, write=write, steps=steps, notes=notes)


def plan_join(distribution: Distribution, url: str, files: HostFiles, member: str) -> JoinProcedure:
    """Return the settings and commands that join this server to the cluster at `url` and replicate its data.

    Without the `server` setting, a host with an empty disk would create a new cluster. Without a token, the server
    would not start.
    """
    server = _server_of(distribution, files)
    services = manager_of(files.root)
    settings = files.path(server.sources[0])
    added = {}
    notes = []
    if not server.joins:
        port = "9345" if distribution is Distribution.RKE2 else server.settings.get("https-listen-port", "6443")
        added["server"] = f"https://{in_url(urlsplit(url).hostname or url)}:{port}"
    if _TOKENS.isdisjoint(server.settings):
        if files.may_exist(own := f"{server.directory}/token"):
            # The server generated this token file itself, but uses it for joining only if the `token-file` setting
            # points to it.
            added["token-file"] = own
        else:
            notes.append(
                f"before starting the server, add `token:` to {settings}, using the content of {own} from a running server"
            )
    node = server.settings.get("node-name") or re.sub(r"-[0-9a-f]{8}$", "", member).lower() or "NAME"
    notes.append(
        "if startup fails with `duplicate node name found`, the cluster was not reset and still lists this server's "
        f"old etcd member. In that case only, run `{suggest(ROUTINE, 'kubectl delete node {}', node)}` on a running "
        "server"
    )
    steps = [Step(where="here", command=stop_command(distribution, files), what="etcd must be stopped first")]
    if files.may_exist(data := f"{server.directory}/db"):
        steps.append(
            Step(
                where="here",
                command=move_aside_command(data),
                what="moves the old data aside instead of deleting it, because it contains local snapshots",
            )
        )
    steps.append(
        Step(
            where="here",
            command=control(services, "start", _service(server)),
            what=f"it replicates all data from {url}",
        )
    )
    lines = tuple(f"{name}: {_in_yaml(value)}" for name, value in added.items())
    return JoinProcedure(
        steps=tuple(steps), notes=tuple(notes), settings=settings, lines=lines, content=_with_lines(settings, lines)
    )


def stop_command(distribution: Distribution, files: HostFiles) -> Command:
    """Return the command that stops a server and its etcd. On RKE2, etcd runs in a container that keeps running after
    the service stops.
    """
    server = _server_of(distribution, files)
    stop = control(manager_of(files.root), "stop", _service(server))
    if distribution is Distribution.K3S:
        return stop
    if server.data_dir == server.distribution.usual_directory:
        return suggest(ROUTINE, "{} && sudo rke2-killall.sh", stop)
    return suggest(ROUTINE, "{} && sudo env RKE2_DATA_DIR={} rke2-killall.sh", stop, server.data_dir)


def _steps(reset: Reset, server: Server, file: Path, token: Command) -> Iterator[Step]:
    (first, address), *others = reset.nodes
    services = manager_of(reset.files.root)
    service = _service(server)
    for name, _ in others:
        why = "run on all remaining servers first, because an old member would disrupt the new cluster"
        yield Step(where=name, command=stop_command(reset.distribution, reset.files), what=why)
    yield Step(
        where=first, command=control(services, "stop", service), what="the reset terminates any remaining processes"
    )
    for path in server.joined_in:
        yield Step(
            where=first,
            command=suggest(ROUTINE, _PUT_ASIDE, path),
            what="the reset does not start while `server:` is set",
        )
    template = "sudo {} server --cluster-reset --cluster-reset-restore-path={}{}{}"
    command = suggest(ROUTINE, template, server.distribution.program, file, token, _flags_of_reset(server))
    yield Step(
        where=first,
        command=command,
        what="wait until the command reports that the server can be restarted without the reset flag",
    )
    yield Step(
        where=first,
        command=control(services, "start", service),
        what="the API server is ready when `kubectl get nodes` succeeds",
    )
    for name, _ in others:
        join = suggest(OWN, "sudo backstay recover --join {}", f"https://{in_url(address)}:2379")
        yield Step(where=name, command=join, what="sets `server:` and prints the next commands")
    for path in server.joined_in:
        why = (
            "run this command after the other servers have joined. Without the `server:` setting, etcd would create "
            "an empty cluster if this disk were ever wiped"
        )
        yield Step(where=first, command=suggest(ROUTINE, _PUT_BACK, path), what=why)


def _flags_of_reset(server: Server) -> Command:
    """Return the systemd unit's settings as flags for the reset command. Without the unit's `--node-ip`, for example,
    the reset would record the wrong peer address.
    """
    words = [
        f"--{flag}={server.variables[name]}" for name, flag in _FLAGS_OF_VARIABLES.items() if name in server.variables
    ]
    words += etcd_flags.without(server.arguments, _NOT_FOR_RESET)
    if server.data_dir != server.distribution.usual_directory:
        words.append(f"--data-dir={server.data_dir}")
    if server.settings.get("etcd-s3") == "true":
        # With S3 enabled, the cluster reset would look for the snapshot in the bucket.
        words.append("--etcd-s3=false")
    return flags(words)


def _server_of(distribution: Distribution, files: HostFiles) -> Server:
    """Return the settings of this host's k3s or RKE2 server. On a new host, they are read from the configuration files."""
    return k3s_rke2.read_server(files, k3s_rke2.K3S if distribution is Distribution.K3S else k3s_rke2.RKE2)


def _service(server: Server) -> str:
    return server.unit.removesuffix(".service")


def _of_unit(server: Server) -> set[str]:
    return {*server.variables, *etcd_flags.of_words(server.arguments)}


def _own_token(server: Server, files: HostFiles) -> bytes:
    with contextlib.suppress(OSError, ValueError):
        return files.read_bytes(f"{server.directory}/token")
    return b""


def _fits_data(token: bytes, reset: Reset) -> bool:
    """Check whether the certificates in the etcd data are encrypted with `token`. The etcd key that stores them
    includes a hash of the token.
    """
    return reset.has_key(b"/bootstrap/" + hashlib.sha256(_password(token)).hexdigest()[:12].encode())


def _has_server_line(files: HostFiles, path: str) -> bool:
    """Check whether the `sed` command in `_PUT_ASIDE` would comment out the `server` setting in this file without
    affecting other settings.
    """
    with contextlib.suppress(OSError, ValueError):
        before = files.read(path)
        after = re.sub(f"(?m){_SERVER_LINE}", r"# \g<0>", before)
        wanted = {name: value for name, value in etcd_flags.of_yaml(before).items() if name != "server"}
        return wanted == (etcd_flags.of_yaml(after) if load_yaml(after) else {})
    return False


def _password(token: bytes) -> bytes:
    """Extract the password, which encrypts the certificates in the snapshot, from a token. A full token has the form
    `K10<CA hash>::<user>:<password>`.
    """
    return re.sub(rb"^K10[0-9a-f]*::[^:]*:", b"", token.strip())


def _in_yaml(value: str) -> str:
    return value if re.fullmatch(r"[\w/][\w./:\[\]-]*\w", value) else json.dumps(value)


def _with_lines(settings: Path, lines: tuple[str, ...]) -> str:
    """Return the content of a configuration file with `lines` appended, or an empty string if there are no lines to
    add. Raises `InstallationUnclear` if the result would not be valid.
    """
    if not lines:
        return ""
    with translated(settings):
        before = settings.read_text().rstrip() if file_status.exists(settings) else ""
    content = "".join(f"{line}\n" for line in (before, *lines) if line)
    with contextlib.suppress(ValueError):
        if etcd_flags.of_yaml(content).keys() >= {line.partition(":")[0] for line in lines}:
            return content
    raise errors.InstallationUnclear(
        "backstay cannot safely edit this server's configuration file",
        where=str(settings),
        next_step=f"add {' and '.join(f'`{line}`' for line in lines)} to this file, then rerun the command",
    )
