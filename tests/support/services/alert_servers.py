"""Local alert receivers for tests: a real Postfix, a real Alertmanager and a webhook that records its requests."""

import email
import http.server
import json
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from email.message import Message
from pathlib import Path
from typing import Any

from backstay.https.request import exchange
from tests.support.services.blob_servers import OTHER_USER, LoopbackServer

SENDER = "etcd@example.org"
_MAIN = """\
compatibility_level = 3.7
myhostname = mail.example.org
mydestination = example.org
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
mail_owner = {user}
setgid_group = mail
queue_directory = {base}/queue
data_directory = {base}/data
daemon_directory = {programs}
meta_directory = {base}
shlib_directory = no
import_environment = MAIL_CONFIG LD_LIBRARY_PATH
maillog_file = /dev/stdout
alias_maps =
local_recipient_maps =
in_flow_delay = 0
smtpd_peername_lookup = no
smtpd_client_connection_count_limit = 0
smtpd_relay_restrictions = reject_unauth_destination
# As a provider of mail does: only known senders, and no header is added to a mail that lacks it.
smtpd_sender_restrictions = check_sender_access inline:{{ {sender}=OK }}, reject
local_header_rewrite_clients =
"""
_MASTER = """\
127.0.0.1:{port} inet n - n - - smtpd
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
postlog unix-dgram n - n - 1 postlogd
"""


class Postfix(LoopbackServer):
    """A Postfix server that accepts email from `SENDER`. It has no queue manager or SMTP client, so messages stay in
    its queue. Requires root.
    """

    def command(self) -> Sequence[str | Path]:
        for name in ("queue/pid", "queue/incoming", "queue/private", "queue/public", "data"):
            (self.base / name).mkdir(parents=True, exist_ok=True)
            shutil.chown(self.base / name, OTHER_USER)
        main = _MAIN.format(user=OTHER_USER, base=self.base, programs=self.tool.directory, sender=SENDER)
        (self.base / "main.cf").write_text(main)
        (self.base / "master.cf").write_text(_MASTER.format(port=self.port))
        return (self.tool.program, "-c", self.base, "-s")

    def mails(self) -> list[Message]:
        """Return the emails in the queue."""
        files = (path for path in (self.base / "queue/incoming").rglob("*") if path.is_file())
        command = (self.tool.directory / "postcat", "-c", self.base, "-bh")
        printed = (subprocess.check_output((*command, file), env=self.environment_of_process()) for file in files)
        return [email.message_from_bytes(text) for text in printed]


class Alertmanager(LoopbackServer):
    """An Alertmanager that stores alerts without sending notifications."""

    def command(self) -> Sequence[str | Path]:
        (self.base / "alertmanager.yml").write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
        options = ("--config.file=alertmanager.yml", "--storage.path=data", "--cluster.listen-address=")
        # Debian's build reads its templates from a hard-coded system path, so patch a copy of the binary to use a
        # relative path of the same length.
        program, fixed = self.base / "alertmanager", b"/usr/share/prometheus/alertmanager"
        program.write_bytes(self.tool.program.read_bytes().replace(fixed, b"t" * len(fixed)))
        program.chmod(0o755)
        if not (templates := self.base / ("t" * len(fixed))).exists():
            templates.symlink_to(self.tool.directory)
        return (program, *options, f"--web.listen-address=127.0.0.1:{self.port}")

    @property
    def address(self) -> str:
        """The URL to which alerts are posted."""
        return f"http://127.0.0.1:{self.port}/api/v2/alerts"

    def firing(self) -> list[Any]:
        """Return the alerts that are currently firing."""
        return list(json.loads(exchange("GET", self.address, b"", {}).body))


@contextmanager
def web_hook(
    got: list[Any], port: int = 0, tls: ssl.SSLContext | None = None, host: str = "127.0.0.1"
) -> Iterator[str]:
    """Run a webhook that appends each request's JSON body to `got`, and yield its URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            got.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, format: str, *args: object) -> None:
            """Suppress request logging."""

    with http.server.HTTPServer((host, port), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{'http' if tls is None else 'https'}://{host}:{server.server_port}/hook"
        finally:
            server.shutdown()
