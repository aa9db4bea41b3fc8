"""Which state every reader gets if the user selects none. etcd is real, and the private key has left the hosts.

The cluster goes through three versions, and each version adds objects that have its name:

    night       in the backup
    noon        in the change archive
    evening     written by the test that needs it, in a place that this host cannot read
"""

import re
import shlex
import sys
import warnings
from collections.abc import Callable
from typing import NamedTuple

import pytest

from backstay import errors, open_source
from backstay.cli.app import build_root
from backstay.testing import Etcd
from tests.support.backups import three_versions, two_copy_story
from tests.support.backups.three_versions import forget, newest_in, write
from tests.support.backups.two_copy_story import Story
from tests.support.commands.command_parser import commands_with_at
from tests.support.kubernetes import small_cluster

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story
day = three_versions.day

NEWEST, BACKUP = "the newest saved state", "the latest backup"


class Answer(NamedTuple):
    """What a reader has returned."""

    version: str
    """The newest version in the answer; empty if there is no answer."""
    status: int
    remarks: str = ""


class Reader(NamedTuple):
    """A row of the table. `read` gets the story, and the options that give the private key, if any."""

    name: str
    state: str
    read: Callable[[Story, list[str]], Answer]
    asks_all_copies: bool = True
    """False if the reader needs a source, which is then `near`."""
    falls_back: bool = True
    """Whether it reads an older state if the latest backup cannot be decrypted. Otherwise it asks for the key."""
    success: int = 0
    """Its exit status for a complete answer. `kube audit`, for example, reports the plain Secrets of the test."""


def command(line: str, state: str = NEWEST, *, falls_back: bool = True, success: int = 0) -> Reader:
    def read(story: Story, key: list[str]) -> Answer:
        words = shlex.split(line)
        end = words.index("--") if "--" in words else len(words)
        said = story.hosts.type(*words[:end], *key, *words[end:])
        written = story.hosts.root / "written"
        if written.exists():
            said = said._replace(out=story.hosts.must("keys", written) if "restore" in words else written.read_text())
            written.unlink()
        return Answer(newest_in(said.out), said.status, said.err)

    name = line.partition(" -- ")[0]
    return Reader(name, state, read, "near" not in name.split(), falls_back and state == NEWEST, success)


def library(at: int | str, state: str) -> Reader:
    def read(story: Story, key: list[str]) -> Answer:
        try:
            with (
                warnings.catch_warnings(record=True, action="always", category=UserWarning) as issued,
                open_source("near", at=at, identities=key[1:], environment=story.hosts.environment()) as backup,
            ):
                assert backup.state is not None and backup.state.revision == backup.revision
                reasons = [omission.reason for omission in backup.state.omissions]
                assert reasons == [str(warning.message) for warning in issued if warning.category is UserWarning]
                return Answer(newest_in(" ".join(backup)), 3 if reasons else 0, " ".join(reasons))
        except errors.BackstayError as problem:
            return Answer("", problem.kind.exit_status, str(problem))

    return Reader(f"open_source(at={at!r})", state, read, asks_all_copies=False, falls_back=state == NEWEST)


def served(story: Story) -> str:
    """The version that `serve --from` has. It runs as a process, so it gets the private key."""
    hosts = story.hosts
    flags = {"from": str(hosts.root / "near"), "state-dir": str(hosts.root / "cp1"), "identity": str(hosts.key)}
    with Etcd(flags=flags) as running, running.client() as client:
        return newest_in(str(client.kv.get(b"/menu")))


LIST_IN_SHELL = """
import base64, json, os, pathlib, ssl, urllib.request
config = json.loads(pathlib.Path(os.environ["KUBECONFIG"]).read_text())
cluster, token = config["clusters"][0]["cluster"], config["users"][0]["user"]["token"]
trust = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
request = urllib.request.Request(cluster["server"] + "/api/v1/configmaps", headers={"Authorization": f"Bearer {token}"})
pathlib.Path("written").write_bytes(urllib.request.urlopen(request, context=trust).read())
"""
READERS = [
    command("keys"),
    command("get near /menu"),
    command("kube get configmaps -n shop"),
    command("kube export -n shop -o -"),
    command("kube dump"),
    command("kube search marker"),
    command("kube search marker --history"),
    command("kube history configmap menu -n shop"),
    command("kube trace configmap menu -n shop"),
    command("kube tree --names"),
    command("kube counts"),
    command("kube top"),
    command("kube audit", success=4),
    command(f"kube shell -- {sys.executable} -c {shlex.quote(LIST_IN_SHELL)}"),
    command("kube diff empty.db near"),
    command("restore --to written", falls_back=False),
    library(0, NEWEST),
    command("keys --at latest", BACKUP),
    command("kube get latest configmaps -n shop", BACKUP),
    command("kube diff near empty.db", BACKUP),
    command("kube lost --from near --to empty.db", BACKUP, success=3),
    command("kube export -n shop --missing-in empty.db -o -", BACKUP),
    command("kube restore -n shop --missing-in empty.db --dry-run -o json", BACKUP, success=3),
    library("latest", BACKUP),
]


def check(story: Story, expected: Callable[[Reader], tuple[str, int]], key: list[str], reason: str = "") -> None:
    """Compare every reader's version and exit status with `expected`. Exit status 3 must come with the `reason`."""
    forget(story)
    wrong = {}
    for reader in READERS:
        answer = reader.read(story, key)
        version, status = expected(reader)
        is_explained = status != 3 or reason in answer.remarks
        if status in (0, 3):
            status = reader.success or status
        if answer[:2] != (version, status) or not is_explained:
            wrong[reader.name] = answer
    assert not wrong, "\n".join(map(str, wrong.items()))


def complete(reader: Reader) -> tuple[str, int]:
    return "noon" if reader.state == NEWEST else "night", 0


def test_the_host_that_made_the_backup_needs_no_private_key(day: Story) -> None:
    check(day, complete, [])
    latest = day.json("keys", "--at", "latest", "--count")["revision"]
    assert day.json("show")["revision"] == latest < day.json("keys", "--count")["revision"]
    assert served(day) == "noon"
    note = day.hosts.type("kube", "get", "configmaps", "-n", "shop").err
    (at,) = re.findall(
        r"^reading near as of \d+ \w+ [\d:]+ UTC \(revision \d+\); to read the backup.* instead, use `--at (\S+)`", note
    )
    said = day.hosts.type("kube", "get", "configmaps", "-n", "shop", "--at", at)
    assert (newest_in(said.out), said.err) == ("night", "")


def test_a_newer_backup_of_another_host_needs_the_private_key(day: Story) -> None:
    write(day, "evening")
    day.hosts.wait(minutes=2)
    day.hosts.must("run", "--now", host="cp2")
    check(day, lambda reader: ("noon", 3) if reader.falls_back else ("", 7), [], "--identity")
    assert day.hosts.type("get", "near", "/absent").status == 3
    check(day, lambda _: ("evening", 0), ["-i", str(day.hosts.key)])


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("away", ["near", "far"])
def test_an_unreachable_repository_is_reported(day: Story, away: str) -> None:
    def expected(reader: Reader) -> tuple[str, int]:
        if reader.asks_all_copies:
            return complete(reader)[0], 3
        return ("", errors.ExitStatus.STORAGE) if away == "near" else complete(reader)

    with day.without(away):
        check(day, expected, [], f"{away} may have a newer restore point")


def damage_last_batches(day: Story) -> None:
    for copy in ("near", "far"):
        last = max((day.hosts.root / copy).glob("**/log/0*/*/*/*"))
        last.chmod(0o600)
        last.write_bytes(last.read_bytes()[:-40])


def test_a_corrupt_archive_batch_is_reported(day: Story) -> None:
    write(day, "evening")
    day.tick()
    damage_last_batches(day)
    check(day, lambda reader: ("noon", 3) if reader.state == NEWEST else ("night", 0), [], "cannot be read")


def test_every_command_that_selects_a_state_is_in_the_table_or_manages_backups() -> None:
    tested_elsewhere = {
        "serve": "`served`, above",
        "recover": "test_one_timeline.py",
        "restore-keys": "test_restore_keys_history.py",
        "console": "test_console_default_state.py",
    }
    manages_backups = {"show", "verify", "kit", "drill", "hold add", "hold remove"}
    listed = set(commands_with_at(build_root()))
    in_table = {name for name in listed for reader in READERS if f"{reader.name} ".startswith(f"{name} ")}
    assert listed - in_table == manages_backups | tested_elsewhere.keys()


def test_a_search_for_a_deletion_reports_the_changes_that_it_cannot_read(day: Story) -> None:
    restore = ("kube", "restore", "near", "configmap/menu", "-n", "shop", "--yes")
    day.cluster.compact()
    assert day.hosts.type("kube", "lost", "-n", "pay", *day.keys, host="laptop").status == 0
    with day.without("far"):
        assert day.hosts.type("kube", "lost", "-n", "pay", *day.keys, host="laptop").status == 3
    day.hosts.must("run", "--now")
    write(day, "evening")
    day.tick()
    damage_last_batches(day)
    day.cluster.remove("configmaps/shop/menu")
    day.cluster.compact()
    said = day.hosts.type(*restore, *day.keys, host="laptop")
    assert (said.status, day.value("menu")) == (3, "of-noon") and "cannot be read" in said.err
