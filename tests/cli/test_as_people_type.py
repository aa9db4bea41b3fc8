"""What people type in a first hour works, or is answered with its cause: names, paths, keys and addresses in every usual form."""

import re
import textwrap
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import backstay
from backstay import errors
from backstay.cli.app import run
from backstay.cli.error_handler import wants_json
from backstay.cli.hints import remarks
from backstay.testing import Etcd
from tests.docs.shop_scenes import shop

TEXT = """\
state_dir = "{root}/state"
[repositories.near]
location = "{root}/near"
identity = "{root}/operator.key"
"""


class UserSession:
    """A person in a directory with a repository `near`, which backstay.toml names too."""

    def __init__(self, root: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys = root, capsys

    def type(self, *words: object, status: int = 0, **environment: str) -> tuple[str, str]:
        found = run([str(each) for each in words], {"HOME": str(self.root), "TMPDIR": str(self.root), **environment})
        captured = self._capsys.readouterr()
        assert found == status, captured.out + captured.err
        return captured.out, captured.err


@pytest.fixture
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> UserSession:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "backstay.toml").write_text(TEXT.format(root=tmp_path))
    user = UserSession(tmp_path, capsys)
    user.type("init", "near", "--new-identity", "operator.key", "--recovery-kit", "kit.txt")
    user.type("backup", "near", "--from", shop().file(tmp_path / "backup.db"), "--cluster", "shop")
    return user


def test_a_name_means_the_same_in_all_commands(user: UserSession) -> None:
    for command in (
        ("kube", "get", "near", "pods", "-A"),
        ("keys", "near"),
        ("kube", "get", "near@latest", "pods", "-A"),
    ):
        assert "web-1" in user.type(*command)[0]
    user.type("restore", "near", "--to", "restored.db")


def test_commands_that_only_read_take_the_first_repository_of_the_configuration(user: UserSession) -> None:
    for command in ("list", "show", "verify"):
        assert "shop" in user.type(command)[0]
    (user.root / "backstay.toml").unlink()
    assert "Missing argument 'REPO'" in user.type("list", status=2)[1]


@pytest.mark.parametrize("form", ["    {}", "> {}", "`{}`"])
def test_the_recovery_kit_opens_backups_as_it_was_pasted(user: UserSession, form: str) -> None:
    lines = (user.root / "kit.txt").read_text().lower().splitlines()
    (user.root / "pasted").write_text("\n".join(form.format(each) for each in lines))
    (user.root / "operator.key").unlink()
    user.type("restore", "near", "--to", "restored.db", "--identity=~/pasted")
    user.type("recipient", "remove", "near", "operator", "--root-key=~/pasted", "--dry-run", status=2)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_a_key_in_another_encoding_gets_a_request_for_utf_8(user: UserSession, encoding: str) -> None:
    key = user.root / "operator.key"
    comment = "# Z\u00fcrich\n" if encoding == "cp1252" else ""
    key.write_text(key.read_text() + comment, encoding=encoding)
    error = user.type("restore", "near", "--to", "restored.db", "--identity", key, status=7)[1]
    assert "save the file as UTF-8" in error
    assert "AGE-SECRET-KEY-1" not in error


def test_no_arguments_and_a_full_disk_give_no_traceback() -> None:
    assert not wants_json(OSError("No space left on device"), [], {})


def test_a_malformed_variable_is_named_instead_of_selecting_another_path(user: UserSession) -> None:
    for written, cause in (('"{}/state"', "quotation marks"), ("{}/state\r", "line break"), ("~/state", "`~`")):
        error = user.type("list", "./near", status=2, BACKSTAY_STATE_DIR=written.format(user.root))[1]
        assert "BACKSTAY_STATE_DIR" in error
        assert cause in error.splitlines()[0]


def test_a_key_in_a_variable_may_end_with_a_line_break(user: UserSession) -> None:
    key = (user.root / "operator.key").read_text().replace("\n", "\r\n")
    user.type("restore", "./near", "--to", "restored.db", BACKSTAY_IDENTITY=key)


@pytest.fixture(scope="module")
def secured() -> Iterator[Etcd]:
    with Etcd(certificates=True, in_process=True) as etcd:
        yield etcd


SAVED = {
    "with a byte-order mark": lambda text: b"\xef\xbb\xbf" + text.encode(),
    "with CRLF": lambda text: text.replace("\n", "\r\n").encode(),
}
MANGLED = {
    "indented": lambda text: textwrap.indent(text, "  ").encode(),
    "with empty lines": lambda text: text.replace("\n", "\n\n").encode(),
    "as UTF-16": lambda text: text.encode("utf-16"),
}


@pytest.mark.parametrize("option", ["cacert", "cert", "key"])
@pytest.mark.parametrize("form", MANGLED)
def test_a_mangled_pem_file_is_named_with_the_cause(
    secured: Etcd, form: str, option: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    mine = secured.certificates
    assert mine is not None
    files = {"cacert": Path(mine.authority), "cert": Path(mine.certificate), "key": Path(mine.key)}
    text = files[option].read_text()
    files[option] = tmp_path / "mangled"
    files[option].write_bytes(MANGLED[form](text))
    options = [f"--{name}={path}" for name, path in files.items()]
    assert run(["keys", "live", f"--endpoints={secured.endpoint}", *options], {}) != 0
    error = " ".join(capsys.readouterr().err.split())
    assert "mangled` cannot be used" in error
    assert "ASCII or UTF-8 with LF or CRLF line endings; indentation and blank lines are not allowed" in error
    assert text.splitlines()[1] not in error


@pytest.mark.parametrize("form", SAVED)
def test_certificates_work_as_they_were_saved(
    secured: Etcd, form: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    mine, saved = secured.certificates, {}
    assert mine is not None
    for name, path in (("cacert", mine.authority), ("cert", mine.certificate), ("key", mine.key)):
        saved[name] = tmp_path / name
        saved[name].write_bytes(SAVED[form](Path(path).read_text()))
    options = [f"--{name}={path}" for name, path in saved.items()]
    assert run(["keys", "live", f"--endpoints={secured.endpoint}", *options], {}) == 0, capsys.readouterr().err
    # A diagnosis reads them too, and blames what is wrong: here the authority.
    saved["cacert"].write_bytes(SAVED[form](Path(mine.certificate).read_text()))
    assert run(["keys", "live", f"--endpoints={secured.endpoint}", *options], {}) != 0
    assert "is not signed by the CA in" in capsys.readouterr().err


def test_a_configuration_error_is_reported_even_if_a_directory_has_the_repositorys_name(user: UserSession) -> None:
    file = user.root / "backstay.toml"
    file.write_text(f"{file.read_text()}\n[clusters.etcd\n")
    assert "the configuration file contains 1 error" in user.type("backup", "near", status=2)[1]
    file.write_text("[clusters.etcd\n")
    assert "shop" in user.type("list", "near")[0]


SLIPS = [
    ("restore|near|--identity||--to|r.db", 2, "--identity was given an empty file name"),
    ("show|near|--at|latest ", 0, ""),
    ("snapshot|rotate|.|--keep|1d|--encrypt-to|ssh-rsa AA|--encrypt-to|no.pub", 2, "`no.pub` does not exist"),
    ("list|srv/backups", 8, "`srv/backups` does not exist in /"),
    ("list|.", 10, "/near` if you meant that repository"),
    ("list|./near/near", 8, "/near` if you meant that repository"),
    ("list|./naer", 8, "/near` if you meant that repository"),
    ("list|s3:///etcd", 2, "check that all shell variables are set"),
    ("restore|near::monday|--to|r.db", 2, "use `near --at monday`"),
    ("list|http://127.0.0.1:9000/bucket/etcd", 2, "use `s3://bucket/etcd?endpoint=http://127.0.0.1:9000`"),
    ("list|$HOME/near", 8, "do not enclose the path in single quotes"),
    ("run|--config|no.toml", 2, "specify the absolute path"),
    ("list|s3::", 2, "the bucket is missing"),
    ("restore|near|--identity|--to|r.db", 2, "--identity requires a value, but is followed by the option --to"),
    ("--endpoints|snapshot|save|r.db", 2, "`snapshot` was interpreted as the value of --endpoints"),
    ("keys|live|--endpoints=[http://127.0.0.1:2379,http://127.0.0.1:22379]", 2, "use `http://127.0.0.1:2379`"),
    ("snapshot|save|\u2013endpoints|http://127.0.0.1:1", 128, "use --endpoints instead"),
    ("restore|near|yesterday", 2, "use `--at yesterday`"),
    ("restore|near|/srv/r.db", 2, "use `--to /srv/r.db`"),
    ("restore|near|--at|1798110000|--to|r.db", 5, "use `--at 'before 2026-12-24T"),
    ("restore|near|--at|1999/12/31|--to|r.db", 5, "there is no backup from 1999/12/31"),
    ("list|latest", 2, "`near --at latest`"),
    ("kube|get|widgets", 2, "there is no file or repository with that name"),
    ("kube|get|elsewhere|pods", 12, "specify the source first: a repository (near"),
    ("snapshot|salvage|backup.db", 2, "try, for example, `backstay snapshot salvage damaged.db --to"),
    ("retention|apply|near|--plan|3f0c", 2, "at least the first 8"),
    ("backup|::{hostname}-{now}", 2, "the repository path is missing before `::`"),
    ("restore|near|--to|x.db|--at|yesterdy", 2, "did you mean `yesterday`?"),
    ("pki|show|backup.db", 12, "is a file"),
    ("--config|backstay.toml", 2, "No command was given"),
    ("run|shop", 2, "If this argument is a cluster, use `--cluster shop`"),
    ("config|init|srv/backups", 2, "with `--to srv/backups`"),
    ("list|backup@nas:2222/srv/etcd", 2, "use `sftp://backup@nas:2222/srv/etcd`"),
]


@pytest.mark.slow
def test_a_common_mistake_is_answered_with_its_cause(user: UserSession) -> None:
    for words, status, said in SLIPS:
        assert said in user.type(*words.split("|"), status=status)[1], words


@pytest.mark.parametrize("typed", ["{:.0f}", "1999-12-31T07:11:40Z"])
def test_the_suggestion_for_a_time_without_a_backup_finds_a_backup(user: UserSession, typed: str) -> None:
    said = user.type("show", "near", "--at", typed.format(min(time.time() + 60, 1_999_999_999)), status=5)[1]
    (meant,) = re.findall(r"`--at '?([^'`]+)", said)
    user.type("show", "near", "--at", meant)


def test_an_error_names_variables_that_have_no_effect(user: UserSession) -> None:
    said = user.type("init", status=2, BACKSTAY_REPO="near", BACKSTAY_IDENTITY_FILE="k", BACKSTAY_SERVICE_HOST="a")[1]
    assert "BACKSTAY_REPO has no effect" in said
    assert "BACKSTAY_IDENTITY_FILE has no effect: did you mean BACKSTAY_IDENTITY?" in said
    assert "SERVICE" not in said


def test_every_variable_of_backstay_is_known() -> None:
    used = set[str]()
    for path in Path(backstay.__file__).parent.rglob("*.py"):
        used |= set(re.findall(r'"BACKSTAY_([A-Z_]*[A-Z])"', path.read_text()))
    of_tests_and_alerts = {"ADDRESSES", "ALERT_STATE", "CLUSTER", "PEERS", "COMPLETE"}
    assert not [
        name for name in used - of_tests_and_alerts if list(remarks({f"BACKSTAY_{name}": "x"}, errors.Usage.kind))
    ]


@pytest.mark.extended
@pytest.mark.slow
def test_a_passphrase_that_is_missing_is_named_and_docker_may_keep_its_quotes(user: UserSession) -> None:
    given = {"BACKSTAY_PASSPHRASE": "correct horse battery"}
    user.type("init", "./phrase", "--passphrase", "--recovery-kit", "kit-2.txt", **given)
    user.type("backup", "./phrase", "--from", "backup.db", "--cluster", "shop")
    (user.root / "operator.key").rename(user.root / "elsewhere")
    assert (
        "can only be unlocked with a key file" in user.type("restore", "./near", "--to", "a.db", status=7, **given)[1]
    )
    on_another_host = ("restore", "./phrase", "--to", "a.db", "--state-dir", "other-state")
    assert "`export BACKSTAY_PASSPHRASE=...`" in user.type(*on_another_host, status=7)[1]
    user.type(*on_another_host, BACKSTAY_PASSPHRASE='"correct horse battery"')


def test_a_host_that_lost_its_state_gets_a_new_key_by_the_printed_command(user: UserSession) -> None:
    (user.root / "state").rename(user.root / "lost")
    said = user.type("backup", "near", "--from", "backup.db", "--cluster", "shop", status=7)[1]
    assert "`backstay admit near --root-key KIT`" in said
    assert (
        "If you have lost that key and have not revoked it yet, run `backstay revoke near"
        in user.type("admit", "near", "--root-key", "kit.txt")[1]
    )
    user.type("backup", "near", "--from", "backup.db", "--cluster", "shop")
