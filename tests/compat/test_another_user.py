"""While commands run, another user of the host reads no key, no password and no stored value: SECURITY.md names the exceptions."""

import base64
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.commands.other_user import needs_root, onlooker
from tests.support.etcd.fake_member import FakeMember
from tests.support.harness.peers import Peer

PASSPHRASE = "a passphrase of several words"
STORAGE_KEY = "the-key-of-an-object-store"
KEYS = (b"AGE-SECRET-KEY-1", b"BACKSTAY-SIGNING-KEY-", b"PRIVATE KEY-----")
SAID = (CANARY, base64.b64encode(CANARY)[:24], PASSPHRASE.encode(), STORAGE_KEY.encode())


@pytest.fixture
def open_place() -> Iterator[Path]:
    """A directory that everybody may enter and read, and the most careless umask."""
    before = os.umask(0)
    try:
        with tempfile.TemporaryDirectory(prefix="backstay-seen-") as place:
            os.chmod(place, 0o755)
            yield Path(place)
    finally:
        os.umask(before)


@pytest.mark.extended
@needs_root
def test_another_user_cannot_see_the_data_that_commands_read_and_write(open_place: Path, newest_peer: Peer) -> None:
    place = open_place
    cluster = Cluster()
    for number in range(40):
        cluster.put(
            b"/registry/secrets/default/%d" % number,
            b'{"kind":"Secret","apiVersion":"v1","data":{"k":"' + CANARY + b'"}}',
        )
    source = cluster.file(place / "source.db")
    source.chmod(0o600)
    for name in ("repository", "copy", "tmp", "dated"):
        (place / name).mkdir()
    environment = {
        "TMPDIR": str(place / "tmp"),
        "BACKSTAY_STATE_DIR": str(place / "state"),
        "BACKSTAY_PASSPHRASE": PASSPHRASE,
        "AWS_SECRET_ACCESS_KEY": STORAGE_KEY,
        "PATH": os.environ["PATH"],
    }

    def say(*arguments: object) -> None:
        assert run([str(each) for each in arguments], environment) in (0, 3), arguments

    with FakeMember(source.read_bytes()) as member, onlooker((*SAID, *KEYS), [place]) as look:
        at = ("--endpoints", member.endpoint)
        opened = ("--identity", place / "key")
        say("init", place / "repository", "--new-identity", place / "key", "--recovery-kit", place / "kit")
        say("backup", place / "repository", *at)
        say("backup", place / "repository", "--from", source)
        say("import", source, place / "repository")
        say("copy", place / "repository", place / "copy")
        say("restore", place / "repository", "--to", place / "point.db", *opened)
        say("restore", place / "repository", "--to", f"{place / 'point'}/", *opened)
        say("verify", place / "repository", "--level", "rebuilt", *opened)
        say("snapshot", "save", place / "saved.db", *at)
        say("snapshot", "rotate", place / "dated", "--keep", "30d", *at)
        say("snapshot", "restore", place / "saved.db", "--data-dir", place / "data")
        say("drill", place / "saved.db", "--etcd", newest_peer.etcd, "--scratch", place / "tmp")
        say("kube", "export", place / "saved.db", "--show-secrets", "-o", place / "exported")
        say("pki", "init", place / "pki")
    assert look.rounds > 5
    assert look.seen == []
    (place / "key").chmod(0o644)
    with onlooker(KEYS, [place]) as look:
        pass
    assert look.seen == [f"canary 0 in {place / 'key'}"], "he sees what he may see"
