"""Every kind of secret gets a recognisable value, which no command may print, log, or store where other users can read it."""

import base64
import http.server
import json
import re
import stat
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from backstay.host import systemd
from backstay.runtime import machine
from backstay.telemetry import redaction
from tests.support.backups.fresh_setup import FreshSetup, fresh_setup
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.blob_servers import S3Server
from tests.support.services.key_service_stand_ins import VaultStandIn

MARK = "planted7f3a"
PASSWORD = f"etcd-{MARK}"
KEYS = re.compile(rb"(?:AGE-SECRET-KEY|BACKSTAY-SIGNING-KEY)-[\w-]{40,}")


class PlantedS3(S3Server):
    SECRET_KEY = f"s3-{MARK}"


@contextmanager
def rejecting_server() -> Iterator[str]:
    """The address of a web server that rejects every request, and quotes its path as many frameworks do."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(404)
            self.end_headers()
            self.wfile.write(f"Cannot {self.command} {self.path}".encode())

        def do_PUT(self) -> None:
            self.do_POST()

        def do_GET(self) -> None:
            self.do_POST()

        def log_message(self, format: str, *args: object) -> None:
            """Log nothing."""

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Audit:
    """Runs commands in one output format with the most detailed log, and collects the leaks."""

    def __init__(self, setup: FreshSetup, output: str) -> None:
        self.setup = setup
        self.output = output
        self.secrets = {MARK.encode(), VaultStandIn.AGENT.encode()}
        self.leaks: list[str] = []
        self.surprises: list[str] = []

    def found_in(self, data: bytes) -> bool:
        return KEYS.search(data) is not None or any(secret in data for secret in self.secrets)

    def run(self, *words: object, fails: bool = False, stdin: str = "", host: str = "cp1") -> None:
        redaction._secrets.clear()  # a real command does not know what the previous one has read
        said = self.setup.pipe(stdin, *words, "-o", self.output, "-vv", host=host)
        text = said.out + said.err
        is_expected = said.status != 0 if fails else said.status in (0, 3)
        if "No such option" in text or not is_expected:
            self.surprises.append(f"{words[:3]} exited with {said.status}: {text[-300:]}")
        self.leaks += [f"{words[:3]}: {line}" for line in text.splitlines() if self.found_in(line.encode())]

    def check_files(self, roots: Sequence[Path]) -> None:
        """Only private files may contain secrets, and logs and repositories may not."""
        for path in (path for root in roots for path in root.rglob("*") if path.is_file()):
            is_public = path.stat().st_mode & (stat.S_IRGRP | stat.S_IROTH)
            is_shared = path.suffix in (".log", ".yaml", ".html") or {"near", "s3", "manual"} & set(path.parts)
            if (is_public or is_shared) and self.found_in(path.read_bytes()):
                self.leaks.append(str(path))


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("output", ["table", "json", "yaml"])
def test_no_command_reveals_a_planted_secret(output: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "server").mkdir()
    with (
        fresh_setup(tmp_path) as setup,
        PlantedS3(peers.tool("versitygw"), tmp_path / "server") as bucket,
        VaultStandIn() as vault,
        rejecting_server() as rejecting,
    ):
        monkeypatch.setattr("sys.argv", ["backstay/__main__.py"])
        runner = UnitRunner(setup.root / "etc/systemd/system")
        monkeypatch.setattr(systemd, "running_systemd", lambda: runner)
        setup.hosts.variables |= {
            **bucket.environment,
            **vault.environment(vault.AGENT),
            "BACKSTAY_PASSWORD": PASSWORD,
            "BACKSTAY_SMTP_USER": "ops",
            "BACKSTAY_SMTP_PASSWORD": f"smtp-{MARK}",
            "BACKSTAY_PUSH_TO": f"http://ops:push-{MARK}@{rejecting}",
        }
        with setup.etcd.client() as client:
            client.auth.add_user("root", PASSWORD)
            client.auth.add_role("root")
            client.auth.grant_role("root", "root")
            secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "shop"}}
            value = base64.b64encode(f"value-{MARK}".encode())
            client.kv.put(b"/registry/secrets/shop/db", json.dumps(secret | {"data": {"p": value.decode()}}).encode())
            client.auth.enable()
        audit = Audit(setup, output)
        audit.secrets.add(value)
        hook = f"http://{rejecting}/services/{MARK}?token=query-{MARK}"
        set_up(audit, hook, bucket, vault)
        use_keys(audit, vault)
        make_mistakes(audit, hook, rejecting)
        audit.check_files([setup.root, tmp_path / "server", machine.root()])
    assert not audit.leaks + audit.surprises, "\n".join(audit.leaks + audit.surprises)


def set_up(audit: Audit, hook: str, bucket: S3Server, vault: VaultStandIn) -> None:
    root = audit.setup.root
    alerts = ("--alert", hook, "--alert", f"/bin/ls --token=program-{MARK}")
    connection = ("--endpoints", audit.setup.etcd.endpoint, "--user", f"root:{PASSWORD}")
    init = ("config", "init", *connection, "--to", "near", *alerts, "--recipient", f"vault={vault.public}")
    audit.run(*init, "--dry-run")
    audit.run(*init)
    audit.run(*init)
    audit.run("config", "add", "--to", bucket.location("far"))
    config = audit.setup.hosts.config
    config.write_text(config.read_text().replace(f"file:{root}/alert-1.secret", hook))  # as 0.10.0 wrote it
    for words in (
        ("config", "check", "--test-alert"),
        ("config", "explain"),
        ("deploy", "cronjob"),
        ("deploy", "cronjob", "--to", root / "manifests"),
        ("deploy", "systemd"),
        ("deploy", "systemd", "--start", "--dry-run"),
        ("deploy", "systemd", "--start"),
        ("deploy", "cronjob"),
        ("run", "--now"),
        ("backup",),
        ("status",),
        ("status", "--html", root / "status.html"),
        ("report",),
        ("list",),
        ("kube", "get", "secrets", "-A"),
        ("kube", "history", "secret/db", "-n", "shop"),
        ("snapshot", "save", root / "saved.db", *connection),
        ("copy", "far", bucket.location("moved"), "--switch"),
        ("encryption", "new-key", root / "store.keys"),
    ):
        audit.run(*words)
    audit.secrets.update(re.findall(rb"[\w+/]{43}=", (root / "store.keys").read_bytes()))


def use_keys(audit: Audit, vault: VaultStandIn) -> None:
    root = audit.setup.root
    kit = audit.setup.kit.read_text()
    key = audit.setup.key.read_text()
    audit.run("recipient", "test", "--identity", "-", stdin=kit)
    audit.run("verify", "--identity", "-", stdin=key)
    audit.run("kit", "near", "--identity", audit.setup.key)
    audit.run("restore", "--to", root / "restored.db", "--identity", audit.setup.kit)
    audit.run("admit", "--writer", "cp2", "--root-key", "-", stdin=kit, host="cp2")
    audit.run("revoke", "cp2", "--root-key", audit.setup.kit)
    audit.run("recipient", "remove", "vault", "--root-key", audit.setup.kit)
    audit.run("recipient", "add", "again", vault.public, "--root-key", audit.setup.kit)
    audit.run("recipient", "rotate", "--writer-key", "--root-key", audit.setup.kit)
    audit.run("recipient", "list")
    audit.run("recipient", "replace", "--root-key", audit.setup.kit, "--yes")
    audit.setup.hosts.variables["BACKSTAY_PASSPHRASE"] = f"phrase-{MARK}"
    audit.run("init", root / "manual", "--root-key", root / "new-keys/recovery-kit.txt")
    audit.run("backup", root / "manual", "--from", root / "saved.db")
    audit.run("recipient", "test", root / "manual")
    del audit.setup.hosts.variables["BACKSTAY_PASSPHRASE"]


def make_mistakes(audit: Audit, hook: str, rejecting: str) -> None:
    """Secrets in the wrong place, and wrong secrets."""
    root = audit.setup.root
    endpoint = audit.setup.etcd.endpoint
    key = audit.setup.key.read_text().splitlines()[-1]
    kubeconfig = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": f"http://{rejecting}"}}],
        "users": [{"name": "u", "user": {"token": f"kube-{MARK}"}}],
    }
    for name, text in (("kubeconfig", json.dumps(kubeconfig)), ("broken", f"users:\n- token: [kube-{MARK}\n a: b")):
        (root / name).touch(0o600)
        (root / name).write_text(text)
        audit.run("kube", "restore", root / "saved.db", "-n", "shop", "--kubeconfig", root / name, fails=True)
    for words in (
        ("verify", "--identity", key),
        ("restore", "--to", root / "other.db", "--identity", audit.setup.key),
        ("verify", key),
        ("admit", "--root-key", key),
        ("init", root / "other", "--recipient", key),
        ("recipient", "add", "anna", key, "--root-key", root / "new-keys/recovery-kit.txt"),
        ("snapshot", "rotate", root / "files", "--encrypt-to", key, "--endpoints", endpoint),
        ("list", f"sftp://ops:sftp-{MARK}@{rejecting}/backups"),
        ("list", f"s3://bucket/etcd?secret-key=s3-{MARK}"),
        ("keys", "live", "--endpoints", endpoint, "--user", f"root:wrong-{MARK}"),
        ("keys", "live", "--endpoints", endpoint, "--user", "root", "--password", f"wrong-{MARK}"),
        ("keys", "live", "--endpoints", f"http://root:wrong-{MARK}@{rejecting}", "--dial-timeout", "1s"),
        ("config", "init", "--endpoints", endpoint, "--to", "x", "--alert", hook.removeprefix("http://"), "x.toml"),
        ("config", "init", "--endpoints", endpoint, "--to", "x", "--alert", f"wrong+{hook}", "x.toml"),
        (
            "config",
            "init",
            "--endpoints",
            endpoint,
            "--to",
            "x",
            "--alert",
            hook.replace("//", f"//a:{MARK}@"),
            "x.toml",
        ),
    ):
        audit.run(*words, fails=True)
    wrong = root / "wrong.toml"
    wrong.touch(0o600)
    for line in (f"alert = {hook}", f'alert = "{hook}', f'alerts = "{hook}"', f'alert = ["{hook}", 1]', f'alert.url = "{hook}"',
                 f'[clusters.a]\nalert = "{hook}"', f'[clusters.a]\npassword = "{PASSWORD}"', f'push_to = "{hook}"',
                 f'[repositories.a]\nlocation = "/a"\nidentity = "{key}"',
                 f'[repositories.a]\nlocation = "/a"\nform = "plain"\nrecipients = ["{key}"]'):  # fmt: skip
        wrong.write_text(f"{line}\n")
        audit.run("config", "check", wrong, fails=True)
        audit.run("run", "--once", "--config", wrong, fails=True)
