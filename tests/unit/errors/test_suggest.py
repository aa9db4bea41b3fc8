"""A suggested command reaches its program word for word, whatever its values are."""

import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from backstay.errors.known_values import Shell, known, typed_in
from backstay.errors.suggest import (
    OWN,
    Command,
    advice,
    arguments,
    decode_advice,
    encode_advice,
    fragment,
    on_host,
    options,
    quoted,
    suggest,
)
from backstay.runtime.workers import ThreadedWorkers
from tests.support.commands.typed_commands import arguments_of

AWKWARD = (
    "two words",
    "it's",
    'a "quoted" one',
    "b;touch X;#",
    "$(touch X)",
    "`touch X`",
    "a   # no comment",
    "line\ntouch X\n",
    "\x1b[2J\\n!!",
    "Zürich \u202e\udcff",
    "",
    "*",
)
SHOW = r"""printf '%s\0' "$@" """


def received(line: str, shell: str, directory: Path) -> list[bytes]:
    """What a program called `show` receives when `line` is typed."""
    script = f"show() {{ {SHOW}; }}\n"
    done = subprocess.run([shell, "-c", os.fsencode(script + line)], cwd=directory, capture_output=True, check=True)
    assert done.stderr == b"" and list(directory.iterdir()) == []
    return done.stdout.split(b"\0")[:-1]


@pytest.mark.parametrize("value", AWKWARD)
def test_a_value_stays_one_word_and_does_nothing(value: str, tmp_path: Path) -> None:
    line = fragment("show --gone {} {} x{} end", value, value, value, note=f"on {value}")
    assert line.isprintable() and "`" not in line.partition("   # ")[0]
    raw = os.fsencode(value)
    assert received(line, "bash", tmp_path) == [b"--gone", raw, raw, b"x" + raw, b"end"]
    if "$'" not in quoted(value):
        assert received(line, "sh", tmp_path) == [b"--gone", raw, raw, b"x" + raw, b"end"]


def test_a_shell_without_escapes_reads_one_harmless_word(tmp_path: Path) -> None:
    if (dash := shutil.which("dash")) is None:
        pytest.skip("this host has no dash")
    assert len(received(fragment("show {}", "a\n'; touch X; '"), dash, tmp_path)) == 1


def test_a_value_is_never_taken_for_an_option() -> None:
    assert suggest(OWN, "backstay recover --gone {}", "-x") == "backstay recover --gone=-x"
    assert fragment("kubectl delete node {}", "--all") == "kubectl delete node ./--all"
    assert fragment("{} a-{}", Path("-x"), "-y") == "./-x a--y"


def test_commands_are_put_together_without_a_second_quotation() -> None:
    start = fragment("sudo systemctl start {}", "a b")
    assert fragment("{} && {}", start, start) == "sudo systemctl start 'a b' && sudo systemctl start 'a b'"
    assert options("--gone", ["a", "b c"]) == " --gone a --gone 'b c'" and options("--gone", []) == ""
    assert arguments([Path("a"), "b c"]) == "a 'b c'"


def test_another_host_receives_the_same_words(tmp_path: Path) -> None:
    """ssh joins its arguments, and the shell there reads the result."""
    line = fragment("show {} && show {}", "a b", "c'd", note="on cp2")
    remote = on_host("cp2", line)
    assert remote.startswith("ssh cp2 '") and remote.endswith("'   # on cp2")
    sent = received(remote.replace("ssh cp2", "show", 1), "bash", tmp_path)
    assert received(os.fsdecode(b" ".join(sent)), "bash", tmp_path) == [b"a b", b"c'd"]
    assert on_host("cp2", Command("sudo backstay doctor")) == "ssh cp2 sudo backstay doctor"


def test_a_comment_is_distinguished_from_a_value_that_looks_like_one() -> None:
    line = fragment("show {}", "a   # b", note="it's a note")
    assert (line.with_note(""), line.note) == ("show 'a   # b'", "it's a note")


def test_a_pod_gets_the_statefulset_and_no_sudo_but_the_words_of_a_value_stay() -> None:
    with typed_in(Shell(uses_sudo=False, statefulset="--statefulset shop/etcd")):
        line = suggest(OWN, "sudo backstay recover --gone {}", "sudo backstay recover")
        assert advice("run `sudo backstay snapshot save FILE`") == "run `backstay snapshot save FILE`"
    assert line == "backstay recover --statefulset shop/etcd --gone 'sudo backstay recover'"


def test_a_known_subject_replaces_only_the_placeholder_that_means_it() -> None:
    template = (
        "`backstay verify REPO --identity FILE`, `backstay config add --to REPO`, `backstay snapshot save FILE`, REPO"
    )
    with known(repository="my nas", file="a.db"):
        assert advice(template) == template.replace("verify REPO", "verify 'my nas'")
        assert suggest(OWN, "backstay keys {}", "FILE") == "backstay keys FILE"
        assert ThreadedWorkers().work({"job": lambda: advice("`backstay keys FILE`")}, 60) == {
            "job": "`backstay keys a.db`"
        }
    assert advice(template) == template


def test_blocks_of_known_subjects_may_end_in_any_order() -> None:
    with ExitStack() as first, ExitStack() as second:
        first.enter_context(known(repository="near"))
        second.enter_context(known(cluster="shop"))
        first.close()
        assert advice("`backstay list REPO --cluster NAME`") == "`backstay list REPO --cluster shop`"


@pytest.mark.parametrize(
    ("template", "added"),
    [
        ("sudo backstay run --now", " --config 'a b.toml' --state-dir state"),
        ("backstay status", " --config 'a b.toml' --state-dir state"),
        ("backstay config check", " --config 'a b.toml'"),
        ("backstay list near --config other.toml", " --state-dir state"),
        ("backstay snapshot verify a.db", ""),
        ("backstay recover --help", ""),
        ("backstay recover --hosts cp1", ""),
        ("backstay init", ""),
    ],
)
def test_a_command_repeats_the_options_that_it_needs_on_this_host(template: str, added: str) -> None:
    with typed_in(Shell(config="a b.toml", state_directory="state")):
        command = suggest(OWN, template)
        assert command == template + added
        assert on_host("cp2", command) == f"ssh cp2 {template}"


def test_typing_a_command_runs_nothing_of_it(tmp_path: Path) -> None:
    """Signal 0 does nothing, should a shell send it after all."""
    for command in (
        "sudo kill -0 0",
        "kill -0 0",
        "ssh cp2 sudo kill -0 0",
        "ssh cp2 kill -0 0",
        "true && kill -0 0 | true",
    ):
        assert ["kill", "-0", "0"] in arguments_of(command, tmp_path)


def test_a_command_after_a_sudo_that_keeps_variables_gets_no_second_sudo() -> None:
    """The second one dropped the credentials of the bucket."""
    with typed_in(Shell(user="root")):
        command = fragment("{}{}", fragment("sudo --preserve-env={} ", "A,B"), suggest(OWN, "backstay admit near"))
        assert command == "sudo --preserve-env=A,B backstay admit near"
        assert decode_advice(encode_advice(command)) == command
