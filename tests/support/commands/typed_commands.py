"""Runs a suggested command in a shell exactly as printed. All executables that would be looked up in `PATH`,
`/usr/local/bin/etcd` and the shell builtin `kill` are replaced with stubs that only record their arguments.

    arguments_of("sudo mv 'a b' c && ssh cp2 sudo reboot", tmp_path) == [["mv", "a b", "c"], ["reboot"]]
"""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

AWKWARD = "-b c;touch x;#'ü`touch x`$(touch x) \\n"
"""A member or file name containing shell metacharacters, which runs `touch` if it is not quoted correctly."""

_STAND_INS = r"""
exec 3>&1 1>/dev/null
note() { printf '%s\0' "$@" "" >&3; }
command_not_found_handle() { note "$@"; }
function /usr/local/bin/etcd { note etcd "$@"; }
sudo() { [ "$1" != -E ] || shift; note "$@"; }
ssh() { [ $# -gt 1 ] || note ssh "$1"; shift; (eval "$*"); }
PATH=/nowhere
enable -n kill exec source . cd trap umask ulimit
"""
_BEFORE_NOTE = re.compile(r"""((?:'[^']*'|"'"|[^'])*?)   # """)
_IN_TEXT = re.compile(r"`((?:sudo |ssh )?(?:backstay|kubectl|mkdir|chmod|mv|fuser) [^`]+)`")


def arguments_of(command: str, empty: Path) -> list[list[str]]:
    """Return the argument list of each command that `command` runs. Assert that it parses, does not run `touch` and
    does not create files.
    """
    script = os.fsencode(f"{_STAND_INS}{command}\n")
    done = subprocess.run(["bash", "-c", script], cwd=empty, capture_output=True, check=False, timeout=60)
    assert done.stderr == b"", (command, done.stderr)
    assert not list(empty.iterdir()), command
    calls = [part.split("\0") for part in os.fsdecode(done.stdout).removesuffix("\0\0").split("\0\0")]
    assert calls != [[""]], command
    assert not [call for call in calls if call[0] == "touch"], command
    return calls


def without_note(line: str) -> str:
    """Strip the trailing comment from a printed command."""
    found = _BEFORE_NOTE.match(line)
    return found[1] if found else line


def commands_in(text: str) -> Iterator[str]:
    """Yield the shell commands that are quoted in backticks in a message. Only the programs listed in `_IN_TEXT` are
    recognised.
    """
    yield from _IN_TEXT.findall(text)
